"""Reads cluster.conf, and validates and plans changes to it without overwriting concurrent ones."""

from contextlib import suppress

from msgspec import Struct
from msgspec.structs import asdict, replace

from standfast.cluster.replication.feature_level import Requirement, find_config_feature_level
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.command_line.predicted_losses import describe_loss_refusal
from standfast.conf.checks.findings import Finding, Level, render_finding, split_new_findings
from standfast.conf.checks.update import REFUSED_IN_EDITS
from standfast.conf.checks.validate import validate
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.edit.masks import mask_secrets
from standfast.conf.edit.versions import set_config_version
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.console.config.drafts import parse_draft_text, restore_request_secrets
from standfast.console.config.node_checks import NodeChecker
from standfast.console.config.review import assign_findings, has_storage_changes
from standfast.console.http_errors import ConflictError, NodeError, RequestError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.store.records import pin_released_name
from standfast.console.work.commands import CommandRunner, Requester
from standfast.decoding import UnreadableError, from_json
from standfast.operations.config.approval import list_edited_services
from standfast.operations.config.documents import get_config_version
from standfast.wire.control.config_plan import Plan
from standfast.wire.management.ricci import ClusterFiles, ReadFiles

FILE = "cluster.conf"
ANSWER_S = 90.0  # a plan may take a minute
_PLAN_BYTES_MAX = 8 * 1024 * 1024


class Configuration(Struct, frozen=True, kw_only=True):
    """A cluster.conf with passwords masked as `****`. A mask that is sent back keeps its password."""

    version: int
    text: str


@pin_released_name("Edited")
class EditedConfiguration(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An edited cluster.conf based on `version`. Its config_version is incremented if necessary."""

    version: int
    text: str


class PreparedChange(Struct, frozen=True):
    """The `text` that replaces version `old` as version `new`, with its passwords. `differences` omits them."""

    cluster: str
    old: int
    new: int
    text: str
    differences: tuple[str, ...]
    changes_storage: bool = False

    @property
    def is_empty(self) -> bool:
        """Whether the text is the active one, so that no new version is needed."""
        return self.new == self.old


@pin_released_name("Plan")
class PlanWithWarnings(Plan, frozen=True, tag="plan", kw_only=True):
    """All effects of a new cluster.conf, as from `standfast config plan --json`, and the `warnings` that it prints.

    `id` identifies the cluster state that the plan assumes. `refusals` explains why the file cannot be activated.
    """

    warnings: tuple[str, ...] = ()


class Review(Struct, frozen=True, kw_only=True):
    """A node's assessment of a change. If there is no plan, `errors` or `error` give the reason.

    `warnings` are caused by the change; the active version has the `known_warnings` too.
    `missing_programs` names the nodes to which each warning about a missing program applies.
    `moves` has the target of each service that moves to a newly preferred node after the activation.
    `failing_moves` says why a service would not start after such a move.
    """

    change: PreparedChange | None = None
    plan: Plan | None = None
    errors: tuple[Finding, ...] = ()
    warnings: tuple[Finding, ...] = ()
    known_warnings: tuple[Finding, ...] = ()
    missing_programs: dict[Finding, list[str]] = {}
    moves: dict[str, str] = {}
    failing_moves: dict[str, str] = {}
    error: str = ""


class ConcurrentUpdateError(ConflictError):
    """Another version was activated concurrently. `current` is that version; `differences` compares it to the edit."""

    def __init__(self, text: str, *, code: str, current: Configuration, differences: tuple[str, ...]) -> None:
        """Store the details for the error response, so that the user's input is not lost."""
        super().__init__(text, code=code)
        self.details = {"current": current, "differences": differences}


class ConfigurationManager:
    """Reads the configurations of all clusters, and plans changes to them."""

    def __init__(self, clusters: ClusterRegistry, commands: CommandRunner) -> None:
        """Manage the configurations of `clusters` by running `commands` on their nodes."""
        self._clusters = clusters
        self._commands = commands

    async def get(self, cluster: str, asker: Requester) -> Configuration:
        """Return the active cluster.conf with passwords masked; raises NodeError, RequestError."""
        document = await self._fetch_document(cluster, asker)
        return Configuration(version=get_config_version(document), text=mask_secrets(document))

    async def fetch_unmasked(
        self, cluster: str, asker: Requester, version: int | None = None
    ) -> EditedConfiguration:
        """Return a version (by default the active one) with passwords, for a draft; raises NodeError, RequestError."""
        document = await self._fetch_document(cluster, asker, version)
        if version not in {None, get_config_version(document)}:
            text = f"version {version} is not stored on the node; see: standfast config history"
            raise ConflictError(text, code="config-changed")
        return EditedConfiguration(version=get_config_version(document), text=document.text)

    async def review(self, cluster: str, edited: EditedConfiguration, asker: Requester) -> Review:
        """Validate and plan an edited file on the nodes; raises RequestError, ConcurrentUpdateError."""
        current = await self._fetch_document(cluster, asker)
        change = _prepare_change(cluster, current, edited)
        if change.is_empty:
            return Review(change=change, plan=Plan(id="", old=change.old, new=change.old))
        checker = NodeChecker(self._commands, cluster, asker)
        findings = await checker.validate(change.text, ANSWER_S)
        warnings = [finding for finding in findings if finding.level is Level.WARNING]
        errors = tuple(finding for finding in findings if finding.level is not Level.WARNING)
        # Many warnings depend on the node, so only the node can tell which ones the active file has too.
        earlier = await checker.validate(current.text, ANSWER_S) if warnings else ()
        new, known = split_new_findings(warnings, earlier)
        plan, output = (None, "") if errors else await self.request_plan(cluster, change.text, asker)
        if plan and not plan.refusals and (reason := self._find_unsupported_feature(current, change)):
            return Review(change=change, plan=replace(plan, refusals=(reason,)))
        rest = "\n".join(
            line for line in output.splitlines() if all(warning.text not in line for warning in warnings)
        )
        if plan and (
            refused := [
                f"{finding.text} [{finding.code}]" for finding in new if finding.code in REFUSED_IN_EDITS
            ]
        ):
            plan = replace(plan, refusals=(*plan.refusals, *refused))
        missing = (
            await self._find_missing_programs(current, change, asker) if plan and not plan.refusals else {}
        )
        return Review(
            change=change,
            plan=plan,
            errors=errors,
            warnings=(*new, *missing),
            known_warnings=known,
            missing_programs=missing,
            error="" if plan or errors else rest or "the node returned no plan",
        )

    async def plan(self, cluster: str, edited: EditedConfiguration, asker: Requester) -> PlanWithWarnings:
        """Return what an edited file would do; raises RequestError if it is invalid, and ConcurrentUpdateError."""
        review = await self.review(cluster, edited, asker)
        if review.plan is None:
            raise _make_rejection(review)
        warnings = sorted((*review.warnings, *review.known_warnings), key=lambda finding: finding.spot)
        return PlanWithWarnings(
            **asdict(review.plan), warnings=tuple(render_finding(FILE, warning) for warning in warnings)
        )

    async def prepare(
        self, cluster: str, edited: EditedConfiguration, asker: Requester, *, force: bool = False
    ) -> PreparedChange:
        """Return an edited file, ready for activation; raises RequestError unless its review allows that."""
        review = await self.review(cluster, edited, asker)
        if review.change is None or review.plan is None or review.plan.refusals:
            raise _make_rejection(review)
        if review.plan.losses and not force:
            text = describe_loss_refusal(review.plan.losses, 'set "force"')
            raise ConflictError(text, code="loss-predicted")
        return review.change

    async def _find_missing_programs(
        self, current: Document, change: PreparedChange, asker: Requester
    ) -> dict[Finding, list[str]]:
        """Return a warning for each program of a new or edited service that a node lacks, with those nodes."""
        document = parse_draft_text(change.text)
        edited = list_edited_services(current, document)
        if not edited:
            return {}
        nodes = [
            node.name for node in self._clusters.get_status(change.cluster).nodes if node.daemon is not None
        ]
        missing = await NodeChecker(self._commands, change.cluster, asker).find_missing_programs(
            nodes, change.text
        )
        by_service = assign_findings(document, missing)
        return {finding: missing[finding] for name in edited for finding in by_service.get(name, ())}

    def _find_unsupported_feature(self, current: Document, change: PreparedChange) -> str:
        """Return why a change needs upgraded nodes, or "". Earlier releases accept settings that they cannot apply."""
        status = self._clusters.get_status(change.cluster).status
        if status is None or status.protocol >= PROTOCOL_VERSION:
            return ""
        old, new = (
            find_config_feature_level(cluster) if (cluster := validate(document).cluster) else Requirement()
            for document in (current, parse_draft_text(change.text))
        )
        if new.level <= max(old.level, status.protocol):
            return ""
        return f"{new.reason}, which a node's release does not support; upgrade all nodes first"

    async def request_plan(self, cluster: str, text: str, asker: Requester) -> tuple[Plan | None, str]:
        """Return a node's plan, or None if it rejects the file, and its error output, which includes the warnings."""
        out, err, _ = await self._run_plan_command(cluster, text, asker)
        try:
            return from_json(out, Plan, bytes_max=_PLAN_BYTES_MAX) if out.strip() else None, err
        except UnreadableError as failure:
            raise NodeError(
                f"the node's plan cannot be read ({failure}); install the same release on node and console",
                code="node-unreadable",
            ) from failure

    async def _run_plan_command(self, cluster: str, text: str, asker: Requester) -> tuple[str, str, int]:
        command = ("standfast", "config", "plan", "--json", "-")
        picture = self._clusters.get_status(cluster)
        out, err, status = await self._commands.run(cluster, command, asker, within_s=ANSWER_S, stdin=text)
        others = [
            node.name for node in picture.nodes if node.daemon is not None and node.name != picture.spokesman
        ]
        for node in others[:2]:
            if out:  # otherwise, its daemon may have just stopped
                break
            with suppress(NodeError):
                out, err, status = await self._commands.run(
                    cluster, command, asker, within_s=ANSWER_S, node=node, stdin=text
                )
                err = "".join(f"{node}: {line}\n" for line in err.splitlines())
        return out, err, status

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


def _make_rejection(review: Review) -> RequestError:
    reasons = (
        review.plan.refusals if review.plan else [render_finding(FILE, finding) for finding in review.errors]
    )
    text = "\n".join(reasons) or review.error
    return RequestError(f"cluster.conf was rejected: {text}", code="config-refused")


def _prepare_change(cluster: str, current: Document, edited: EditedConfiguration) -> PreparedChange:
    version = get_config_version(current)
    if version != edited.version:
        raise ConcurrentUpdateError(
            f"version {version} is now active, but this edit is based on version {edited.version}; "
            "review the differences and resubmit it based on the active version",
            code="config-changed",
            current=Configuration(version=version, text=mask_secrets(current)),
            differences=_list_differences(current, edited.text),
        )
    if edited.text in (current.text, mask_secrets(current)):
        return PreparedChange(cluster, version, version, current.text, ())
    text, new = restore_request_secrets(edited.text, current), version + 1
    document = parse_or_report(text.encode())
    if isinstance(document, Document):
        if get_config_version(document) == version:
            text = renumber_text(document, new)
        else:
            new = get_config_version(document)
    changes_storage = isinstance(document, Document) and has_storage_changes(current, document)
    return PreparedChange(cluster, version, new, text, _list_differences(current, text), changes_storage)


def renumber_text(document: Document, version: int) -> str:
    """Return the document's text with this config_version."""
    return set_config_version(document, version).text


def _list_differences(current: Document, text: str) -> tuple[str, ...]:
    document = parse_or_report(text.encode())
    if isinstance(document, Finding):
        return (render_finding(FILE, document),)
    return diff_configurations(redact_document(current), redact_document(document))
