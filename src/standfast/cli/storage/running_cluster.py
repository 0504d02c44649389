"""What the storage commands need from the running cluster: its nodes, its configuration and its storage reports."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from standfast.client import Client, ClientError
from standfast.command_line.declaration import Invocation, Option
from standfast.conf.edit.versions import set_config_version
from standfast.conf.model import StorageFeature
from standfast.conf.storage.dlm import read_dlm
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.errors import StandfastError
from standfast.linux.cluster_disks import ClusterDisks, raise_node_problems
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.linux.waiting import poll
from standfast.operations.config.active import read_editable_conf
from standfast.operations.config.submission import (
    Rejected,
    Undetermined,
    describe_refusal,
    submit_config,
)
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status, make_daemon_client
from standfast.wire.control.config import GetPlan
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.storage import Condition, StorageItem, StorageKind

DRY_RUN = Option("-n, --dry-run", "Run the checks and show the plan, but change nothing")
LOCK_NAME = "standfast.storage"
LOCK_S_MAX = 5.0
WAIT_S_MAX = 120.0
POLL_S = 0.3
TEXT_BYTES_MAX = 200  # longer names are truncated in storage reports
_OUTDATED = "cluster.conf was changed meanwhile; run this command again"

FEATURE_ITEMS: Mapping[StorageFeature, tuple[StorageKind, str]] = {
    StorageFeature.DLM: (StorageKind.DAEMON, "dlm_controld"),
    StorageFeature.LVM: (StorageKind.DAEMON, "lvmlockd"),
    StorageFeature.QUORUM_DISK: (StorageKind.QUORUM_DISK, ""),
}
"""The report item that shows whether a feature runs. An empty name matches any."""

Step = tuple[str, Callable[[], object]]
"""A line of a plan, and the function that performs it."""


class StorageError(StandfastError):
    """A storage command cannot proceed."""


def parse_text(text: str) -> str:
    """Validate an argument that is stored in cluster.conf and shown in reports."""
    if (
        not text.isprintable()
        or not 0 < len(text.encode()) <= TEXT_BYTES_MAX
        or text != " ".join(text.split())
    ):
        raise ValueError(f"expected 1 to {TEXT_BYTES_MAX} printable characters without extra spaces")
    return text


def parse_path(text: str) -> str:
    """Validate a path that all nodes use, and remove redundant slashes."""
    parts = [part for part in parse_text(text).split("/") if part not in ("", ".")]
    if not text.startswith("/") or ".." in parts:
        raise ValueError('expected an absolute path without ".."')
    return "/" + "/".join(parts)


def list_required_software(feature: StorageFeature, document: Document) -> tuple[str, ...]:
    """Return what each node must have before a configuration that enables dlm or lvm becomes active."""
    dlm = read_dlm(document.root)
    return (feature, "sctp") if dlm and dlm.uses_sctp else (feature,)


class RunningCluster:
    """A quorate cluster whose members all support shared storage. `disks` asks those members."""

    def __init__(self, args: Invocation) -> None:
        self._args = args
        self._paths = paths_under(args.environ.get(PREFIX_VARIABLE, ""))
        self._ask = make_daemon_client(args.environ)
        self.status = status = self._fetch_status()
        self._version = status.config_version
        if not status.quorate or not status.synced:
            raise StorageError(
                "this node has no quorum or is still joining; see: standfast status", code="storage-not-ready"
            )
        members = [node for node in status.nodes if node.online and node.manager and not node.estranged]
        self.disks = ClusterDisks(self._ask, (n.name for n in sorted(members, key=lambda n: not n.local)))
        self.remote_disks = ClusterDisks(self._ask, (node.name for node in members if not node.local))

    def require_all_nodes(self) -> None:
        """Refuse to continue if a configured node cannot be checked."""
        problem = (
            "it is offline, so its release and disks are unknown; start it, or remove it from cluster.conf"
        )
        raise_node_problems(
            {
                n.name: [problem]
                for n in self.status.nodes
                if n.name not in self.disks.nodes and not n.estranged
            }
        )

    def read_config(self) -> Document:
        """Return the active configuration for editing."""
        paths = self._paths
        try:
            data = read_editable_conf(self._ask, paths)
        except OSError as error:
            raise StorageError(
                f"cannot read {error.filename}: {error.strerror}; run this command as root",
                code="storage-not-ready",
            ) from None
        return parse(paths.cluster_conf, data)

    def plan_config(self, document: Document) -> Plan:
        """Return the effects of an edited configuration, unless the cluster would reject it."""
        answer = self._ask(
            GetPlan(set_config_version(document, self._version + 1).text), timeout_s=ANSWER_S_MAX
        )
        if isinstance(answer, Plan) and not answer.refusals:
            return answer
        raise _build_rejection(
            *(answer.refusals if isinstance(answer, Plan) else describe_refusal(document.file, answer))
        )

    def activate_config(self, document: Document) -> None:
        """Activate an edited configuration, unless somebody else has changed it since this command started."""
        answer = submit_config(self._ask, set_config_version(document, self._version + 1).text)
        if isinstance(answer, Undetermined):
            raise answer.make_error()
        if isinstance(answer, Rejected):
            if getattr(answer.answer, "reason", "") in ("not-newer", "lost-race"):
                raise _build_rejection(_OUTDATED)
            raise _build_rejection(*describe_refusal(document.file, answer.answer))
        self._version = answer.new
        if answer.warning:
            self._args.print_error(f"warning: {answer.warning}")

    def run_plan(self, title: str, steps: Sequence[Step], describe_result: Callable[[], str]) -> int:
        """Show repeatable steps, perform them after a confirmation, and return the exit status."""
        args = self._args
        args.print_line(title)
        args.print_line("\n".join(f"  {number}. {text}" for number, (text, _) in enumerate(steps, 1)))
        if args.dry_run:
            return 0
        self.confirm_plan()
        with self.lock_storage():
            for number, (text, perform) in enumerate(steps, 1):
                try:
                    args.print_line(f"[{number}/{len(steps)}] {text}")
                    perform()
                except (StandfastError, KeyboardInterrupt) as error:
                    args.print_error(str(error) or "interrupted")
                    kept = "; the earlier steps are complete" if number > 1 else ""
                    args.print_error(
                        f"step {number} did not finish{kept}. To continue, run the same command again."
                    )
                    return INTERRUPTED if isinstance(error, KeyboardInterrupt) else 1
        args.print_line(describe_result())
        return 0

    def confirm_plan(self) -> None:
        """Ask for confirmation, and stop the command without it."""
        if not self._args.confirm("\nApply this plan?"):
            raise StorageError(
                "the plan was not confirmed, so nothing was changed", code="storage-not-confirmed"
            )

    @contextmanager
    def lock_storage(self) -> Iterator[None]:
        """Keep other nodes from formatting a disk at the same time, and refuse a plan that is outdated."""
        try:
            with Client(self._paths.control_socket).lock(LOCK_NAME, timeout=LOCK_S_MAX):
                if self._fetch_status().config_version != self._version:
                    raise _build_rejection(_OUTDATED)
                yield
        except ClientError as error:
            raise StorageError(
                f"cannot get exclusive access to shared storage: {error}; try again later",
                code="storage-not-ready",
            ) from None

    def await_item(self, kind: StorageKind, name: str, *, running: bool = True) -> None:
        """Wait until all members report that an item works, or until none does."""

        def is_done(items: tuple[StorageItem, ...]) -> bool:
            states = {item.condition for item in items if item.kind == kind and name in ("", item.name)}
            return (
                bool(states & {Condition.OK, Condition.DEGRADED})
                if running
                else states <= {Condition.INACTIVE}
            )

        shown: set[str] = set()
        waiting: list[str] = []
        for _ in poll(WAIT_S_MAX, POLL_S):
            reports = {report.node: report.items for report in self._fetch_status().storage}
            waiting = [node for node in self.disks.nodes if not is_done(reports.get(node, ()))]
            if not waiting:
                return
            notes = {
                f"  {n}: {item.summary}" for n in waiting for item in reports.get(n, ()) if item.has_problem
            }
            for note in sorted(notes - shown):
                self._args.print_line(note)
            shown |= notes
        raise StorageError(
            f"timed out waiting for {name or kind} on {', '.join(waiting)}; the configuration is active and "
            "the nodes keep trying, see: standfast storage status",
            code="storage-timeout",
        )

    def _fetch_status(self) -> Status:
        return extract_status(self._ask(GetStatus(), timeout_s=ANSWER_S_MAX))


def _build_rejection(*lines: str) -> StorageError:
    details = "".join(f"\n  {line}" for line in lines)
    return StorageError(f"the cluster rejects the configuration change:{details}", code="storage-rejected")
