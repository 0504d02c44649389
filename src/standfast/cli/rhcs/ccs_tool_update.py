"""`ccs_tool update`: activates a cluster.conf on every member, with RHCS-compatible error messages."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.cli.config.plan import StopError
from standfast.conf.checks.findings import NOWHERE, Finding, error, fatal, render_finding
from standfast.conf.checks.machine import FactCollector, MachineFacts
from standfast.conf.checks.update import check_update, format_stale_version_error
from standfast.conf.load import load, load_document
from standfast.conf.model import Cluster
from standfast.conf.nodes import read_config_version
from standfast.conf.syntax.document import BLANKS, Document
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.errors import UnreachableError
from standfast.linux.control_client import BootServerError, get_os_error_text
from standfast.linux.waiting import repeat_until
from standfast.operations.config.submission import (
    Rejected,
    Undetermined,
    describe_refusal,
    submit_config,
)
from standfast.operations.daemon_client import Ask
from standfast.this_machine.conf_file import read_archived_version, read_file, restrict_permissions
from standfast.wire.control.config import GetPlan, Updated, UpdateRejected
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.protocol import Failure, GetStatus, Status
from standfast.wire.paths import VERSION_SUFFIX, Paths

PROGRAM = "ccs_tool"
VIEW_S_MAX = 3.0  # timeout for a membership change, which usually takes under a second
_POLL_S = 0.1


class ProposedConfig(Struct, frozen=True):
    """A file that was read and checked, ready to be proposed."""

    name: str  # as given
    document: Document
    version: int


def update_cluster_config(
    path: str, ask: Ask, see: FactCollector, out: TextIO, err: TextIO, *, paths: Paths, verbose: bool
) -> bool:
    """Propose the file to the cluster, print what happens, and return whether it is active."""
    try:
        status = _wait_for_synced_status(ask)
        proposal = _read_proposal(path, status.config_version)
        _require_quorate_and_synced(status)
        permission_note = restrict_permissions(path, proposal.document.text)
        err.write(f"{PROGRAM}: {permission_note}\n" if permission_note else "")
        active = _read_stored_version(paths, status.config_version)
        _validate_proposed_config(path, proposal, status, see(proposal.document, accepted=active), err)
        if verbose:
            out.writelines(f"{line}\n" for line in _describe_members(status))
        version = _propose(proposal, status.config_version, ask, err)
    except StopError as stop:
        err.writelines(f"{line}\n" for line in stop.args)
        return False
    except KeyboardInterrupt:
        err.write(
            f"{PROGRAM}: interrupted; an update that has started will continue; "
            "see which version is active with: cman_tool version\n"
        )
        raise
    out.write(f"Config file updated from version {status.config_version} to {version}\n")
    return True


def list_edit_refusals(
    before: str, text: str, after: Cluster, ask: Ask, *, save_hint: str
) -> tuple[str, ...]:
    """Return the reasons why the running cluster would reject the edited `text`; () if no cluster is running.

    Call this before writing the file. Otherwise a rejected edit would stay in the file and take effect at the next
    cold start. `save_hint` explains how to save the edit to a separate file for `standfast config apply --full-stop`.
    """
    try:
        status = ask(GetStatus())
    except UnreachableError:
        return ()
    if isinstance(status, Status) and not status.quorate:
        return ("the cluster has no quorum and cannot accept changes; start more nodes",)
    old = load("before", before.encode()).cluster
    if old is None or not isinstance(status, Status) or status.config_version != old.config_version:
        return ()
    members = {node.nodeid for node in status.nodes if node.online}
    findings = tuple(f"{finding.text} [{finding.code}]" for finding in check_update(old, after, members))
    return findings or _fetch_offline_only_changes(text, ask, save_hint)


def _fetch_offline_only_changes(text: str, ask: Ask, save_hint: str) -> tuple[str, ...]:
    """Return the changes that corosync cannot apply at run time, each with a remedy."""
    try:
        plan = ask(GetPlan(text))
    except UnreachableError:
        return ()
    if not isinstance(plan, Plan) or not plan.refusals:
        return ()
    return (*plan.refusals, f"to create FILE, {save_hint}")


def _wait_for_synced_status(ask: Ask) -> Status:
    """Return the cluster status, retrying while a membership change is in progress."""
    return repeat_until(
        lambda: _fetch_status(ask), lambda status: status.synced or not status.quorate, VIEW_S_MAX, _POLL_S
    )


def _fetch_status(ask: Ask) -> Status:
    try:
        answer = ask(GetStatus())
    except UnreachableError as gone:
        reason = get_os_error_text(gone) or str(gone)
        text = str(gone)
        if isinstance(gone, BootServerError):
            text = f"{gone.problem}; to activate its /etc/cluster/cluster.conf, run: standfast boot apply"
        raise StopError(f"Unable to connect to the CCS daemon: {reason}", f"{PROGRAM}: {text}") from gone
    match answer:
        case Status():
            return answer
        case Failure(text=text):
            raise StopError("Unable to connect to cluster infrastructure.", f"{PROGRAM}: {text}")
        case _:
            raise StopError(
                "Unable to get current config_version: unexpected response from the daemon; restart it"
            )


def _read_proposal(path: str, current: int) -> ProposedConfig:
    unparsable = f"Unable to parse {Path(path).absolute()}"
    try:
        data = read_file(path, BYTES_MAX)
    except OSError as bad:
        finding = fatal(NOWHERE, "I03", f"cannot read: {bad.strerror}")
        raise StopError(render_finding(path, finding), unparsable) from bad
    document = parse_or_report(data)
    if isinstance(document, Finding):
        raise StopError(render_finding(path, document), unparsable)
    text = document.root.get("config_version") if document.root.name == "cluster" else None
    if text is None or not text.strip(BLANKS):
        raise StopError(
            "Error while retrieving config_version.", f"Unable to get the config_version from {path}"
        )
    version = read_config_version(text)
    if version is None:
        raise StopError(
            "config_version is not a valid integer.", f"Unable to get the config_version from {path}"
        )
    if version <= current:
        raise StopError(*format_stale_version_error(current, version))
    return ProposedConfig(path, document, version)


def _read_stored_version(paths: Paths, version: int) -> Document | None:
    """Return this node's stored copy of a version, or None if it is missing, damaged or closed to the caller."""
    try:
        data = read_archived_version(f"{paths.versions}/{version}{VERSION_SUFFIX}", BYTES_MAX)
    except OSError:
        return None
    document = parse_or_report(data)
    return document if isinstance(document, Document) else None


def _require_quorate_and_synced(status: Status) -> None:
    if not status.quorate:
        raise StopError("Unable to honor update request. Cluster is not quorate.")
    if not status.synced:
        raise StopError(
            "Unable to connect to cluster infrastructure.",
            f"{PROGRAM}: this node is still joining the cluster; wait until 'clustat' shows it as a member",
        )


def _validate_proposed_config(
    path: str, proposal: ProposedConfig, status: Status, machine: MachineFacts, err: TextIO
) -> None:
    """Print all validation findings. A file with an error is not proposed."""
    loaded = load_document(path, proposal.document, machine=machine)
    err.writelines(f"{line}\n" for line in loaded.lines)
    if loaded.cluster is None:
        raise StopError
    if loaded.cluster.name != status.cluster:
        text = f'cluster name "{loaded.cluster.name}" differs from running cluster "{status.cluster}"'
        raise StopError(render_finding(path, error(NOWHERE, "I65", text)))


def _propose(proposal: ProposedConfig, current: int, ask: Ask, err: TextIO) -> int:
    try:
        outcome = submit_config(ask, proposal.document.text)
    except UnreachableError as gone:
        raise StopError(f"{PROGRAM}: {gone}") from gone
    match outcome:
        case Updated(new=new, warning=warning):
            if warning:
                err.write(f"Warning: {warning}\n")
            return new
        case Undetermined(cause=cause):
            raise StopError(
                f"{PROGRAM}: {cause}",
                f"{PROGRAM}: it is not known whether version {proposal.version} is active; check on another "
                "node with: cman_tool version",
            )
        case Rejected(UpdateRejected() as answer):
            raise StopError(*_describe_rejection(proposal, current, answer))
        case _:
            raise StopError(*describe_refusal(PROGRAM, outcome.answer))


def _describe_rejection(proposal: ProposedConfig, current: int, answer: UpdateRejected) -> Iterator[str]:
    match answer.reason:
        case "not-newer":
            yield from format_stale_version_error(
                answer.current or current, answer.proposed or proposal.version
            )
        case "not-quorate":
            yield "Unable to honor update request. Cluster is not quorate."
        case "not-synced":
            yield "Unable to connect to cluster infrastructure."
        case "lost-race":
            yield from (
                "Warning:: Simultaneous update requests detected.",
                "  You have lost the race.",
                f"  Old config version :: {answer.current or current}",
                f"  Proposed config version :: {answer.proposed or proposal.version}",
                f"  Winning config version  :: {answer.winning}",
                "",
                f"Check {proposal.name} against the active one, raise its config_version and try again.",
            )
            return  # the daemon's findings would repeat this
        case _:
            pass
    yield from answer.findings


def _describe_members(status: Status) -> Iterator[str]:
    for node in status.nodes:
        if node.online:
            family, address = _resolve_address(node.name)
            yield f"Processing node: {node.name}"
            yield f" family: {family}"
            yield f" address: {address}"


def _resolve_address(name: str) -> tuple[str, str]:
    try:
        family, _, _, _, address = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)[0]
    except OSError, UnicodeError:
        return "unknown", "unknown"
    return ("ipv6" if family == socket.AF_INET6 else "ipv4"), str(address[0])
