"""Reads (with passwords masked), plans and activates cluster.conf without overwriting concurrent changes."""

from msgspec import Struct

from standfast.conf.document import Document
from standfast.conf.edit.amend import set_config_version
from standfast.conf.edit.ccs_tool_edits import Draft
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.findings import Finding, render_finding
from standfast.conf.nodes import read_config_version
from standfast.conf.parse import parse_or_report
from standfast.conf.redact import redact_document
from standfast.console.config.drafts import parse_draft_text
from standfast.console.config.masks import mask_secrets, restore_secrets
from standfast.console.http_errors import ConflictError, NodeError, RequestError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.store.records import pin_released_name
from standfast.console.work.commands import CommandRunner, Requester
from standfast.console.work.task import Task
from standfast.decoding import UnreadableError, from_json
from standfast.wire.config_plan import Plan
from standfast.wire.ricci import ClusterFiles, ReadFiles

FILE = "cluster.conf"
ANSWER_S = 90.0  # a plan may take a minute
_PLAN_BYTES_MAX = 8 * 1024 * 1024


class Configuration(Struct, frozen=True, kw_only=True):
    """A cluster.conf with passwords masked as `****`. A mask that is sent back keeps its password."""

    version: int
    text: str


@pin_released_name("Edited")
class EditedConfiguration(Struct, frozen=True, kw_only=True):
    """An edited cluster.conf based on `version`. Its config_version is incremented if necessary."""

    version: int
    text: str


class ConcurrentUpdateError(ConflictError):
    """Another version was activated concurrently. `current` is that version; `differences` compares it to the edit."""

    def __init__(self, text: str, *, code: str, current: Configuration, differences: tuple[str, ...]) -> None:
        """Store the details for the error response, so that the user's input is not lost."""
        super().__init__(text, code=code)
        self.details = {"current": current, "differences": differences}


class ConfigurationManager:
    """Reads and changes the configurations of all clusters."""

    def __init__(self, clusters: ClusterRegistry, commands: CommandRunner) -> None:
        """Manage the configurations of `clusters` by running `commands` on their nodes."""
        self._clusters = clusters
        self._commands = commands

    async def get(self, cluster: str, asker: Requester) -> Configuration:
        """Return the active cluster.conf with passwords masked; raises NodeError, RequestError."""
        document = await self._fetch_document(cluster, asker)
        return Configuration(version=_get_config_version(document), text=mask_secrets(document))

    async def fetch_unmasked(
        self, cluster: str, asker: Requester, version: int | None = None
    ) -> EditedConfiguration:
        """Return a version (by default the active one) with passwords, for a draft; raises NodeError, RequestError."""
        document = await self._fetch_document(cluster, asker, version)
        if version not in {None, _get_config_version(document)}:
            # A node of an earlier release provides old versions only with masked passwords, which then keep their
            # active values. The command also explains why a version is missing.
            command = ("standfast", "config", "show", str(version))
            out, err, status = await self._commands.run(cluster, command, asker, within_s=ANSWER_S)
            if status:
                raise ConflictError(err.strip(), code="config-changed")
            document = parse_draft_text(out)
        return EditedConfiguration(version=_get_config_version(document), text=document.text)

    async def plan(self, cluster: str, edited: EditedConfiguration, asker: Requester) -> Plan:
        """Return what an edited file would do; raises RequestError where it cannot be used, and ConcurrentUpdateError."""
        text = await self._prepare_for_activation(cluster, edited, asker)
        command = ("standfast", "plan", "--json", "-")
        out, err, _ = await self._commands.run(cluster, command, asker, within_s=ANSWER_S, stdin=text)
        if not out.strip():
            raise RequestError(f"cluster.conf was rejected: {err.strip()}", code="config-refused")
        try:
            return from_json(out, Plan, bytes_max=_PLAN_BYTES_MAX)
        except UnreadableError as failure:
            raise NodeError(
                f"the node's plan cannot be read ({failure}); install the same release on node and console",
                code="node-unreadable",
            ) from failure

    async def apply(self, cluster: str, edited: EditedConfiguration, plan: str, asker: Requester) -> Task:
        """Activate an edited file by the plan that was seen; raises RequestError, ConcurrentUpdateError."""
        text = await self._prepare_for_activation(cluster, edited, asker)
        changes = _list_differences(await self._fetch_document(cluster, asker), text)
        title = f"Change cluster.conf version {edited.version}: {'; '.join(changes) or 'comments, layout or passwords'}"
        return self._commands.start_task(
            cluster, ("standfast", "apply", "--plan", plan, "-"), asker, stdin=text, title=title
        )

    async def _fetch_document(self, cluster: str, asker: Requester, version: int | None = None) -> Document:
        connection = await self._clusters.connect_to_node(cluster)
        try:
            call = ReadFiles(user=asker.account, host=asker.host, rights=asker.rights, version=version)
            files = await connection.request(call, ClusterFiles, ANSWER_S)
        finally:
            await connection.close()
        document = parse_or_report(files.cluster_conf.encode())
        if isinstance(document, Finding):
            raise NodeError(
                f"{connection.greeting.nodename}: invalid cluster.conf ({document.text}); fix it on that "
                "node",
                code="node-conf",
            )
        return document

    async def _prepare_for_activation(
        self, cluster: str, edited: EditedConfiguration, asker: Requester
    ) -> str:
        """Return an edited text with its passwords and with the next version."""
        current = await self._fetch_document(cluster, asker)
        version = _get_config_version(current)
        if version != edited.version:
            raise ConcurrentUpdateError(
                f"version {version} is now active, but this edit is based on version {edited.version}; "
                "review the differences and resubmit it based on the active version",
                code="config-changed",
                current=Configuration(version=version, text=mask_secrets(current)),
                differences=_list_differences(current, edited.text),
            )
        text = restore_secrets(edited.text, current)
        document = parse_or_report(text.encode())
        if isinstance(document, Document) and _get_config_version(document) == version:
            return set_config_version(Draft(FILE, document), version + 1)
        return text


def _get_config_version(document: Document) -> int:
    return read_config_version(document.root.get("config_version") or "") or 0


def _list_differences(current: Document, text: str) -> tuple[str, ...]:
    document = parse_or_report(text.encode())
    if isinstance(document, Finding):
        return (render_finding(FILE, document),)
    return diff_configurations(redact_document(current), redact_document(document))
