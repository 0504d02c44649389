"""The operations of cman_tool that change something: expected, votes, kill, leave, version, debug."""

from typing import TextIO

from standfast.cli.rhcs.cman_daemon_call import (
    PROGRAM,
    TIMED_OUT,
    DaemonClient,
    StopError,
    describe_refusal,
)
from standfast.cli.rhcs.cman_options import Options
from standfast.cli.rhcs.cman_text import VERSION
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.control_client import make_protocol_error
from standfast.messages.overrides import describe_permanent_leave
from standfast.operations.membership import override_expected_votes, set_debug_mask
from standfast.wire.control.config import Updated, UpdateRejected
from standfast.wire.control.protocol import (
    Answer,
    Call,
    Failure,
    GetStatus,
    KillNode,
    LeaveCluster,
    Progress,
    SetNodeVotes,
)
lazy from standfast.conf.load import load
lazy from standfast.conf.syntax.parse import BYTES_MAX
lazy from standfast.operations.config.submission import Undetermined, submit_config
lazy from standfast.this_machine.conf_file import read_file

AFTER_LEAVE = "--after-leave"  # option of standfast node stop: stop only corosync
POLL_S = 0.1  # polling interval while the daemon exits


def set_expected_votes(options: Options, daemon: DaemonClient, err: TextIO) -> int:
    """Run `cman_tool expected`, which sets the expected votes."""
    if "e" not in options.numbers:
        raise StopError(f"{PROGRAM}: expected votes not given (-e)")
    if options.numbers["e"] < 1:
        raise StopError(f"{PROGRAM}: expected votes must be at least 1")
    try:
        override_expected_votes(
            daemon.send_request,
            options.numbers["e"],
            lambda text: print(f"{PROGRAM}: {text}", file=err) if text else None,
        )
    except StandfastError as error:
        raise StopError(f"{PROGRAM}: can't set expected votes: {describe_refusal(error)}") from error
    return 0


def set_votes(options: Options, daemon: DaemonClient, err: TextIO) -> int:
    """Run `cman_tool votes` and return its exit status."""
    if "v" not in options.numbers:
        raise StopError(f"{PROGRAM}: votes not given (-v)")
    name = options.names[0] if options.names else None
    try:
        for answer in daemon.stream_answers(SetNodeVotes(votes=options.numbers["v"], nodename=name), None):
            if isinstance(answer, Progress):
                err.write(f"{PROGRAM}: {answer.text}\n")
    except StandfastError as error:
        if error.code == "node-unknown":
            raise StopError(
                f"{PROGRAM}: Can't set votes for node {name} : No such file or directory"
            ) from error
        raise StopError(f"{PROGRAM}: can't set votes: {describe_refusal(error)}") from error
    return 0


def kill_nodes(options: Options, daemon: DaemonClient, err: TextIO) -> int:
    """Run `cman_tool kill` for every named node, even if it fails for some of them."""
    if not options.names:
        raise StopError(f"{PROGRAM}: No node name specified")
    failed = False
    for name in options.names:
        try:
            daemon.ask(KillNode(name))
        except StandfastError as error:
            failed = True
            if error.code == "node-unknown":
                err.write(f"Can't kill node {name} : No such file or directory\n")
            else:
                err.write(f"kill node failed: {describe_refusal(error)}\n")
    return 1 if failed else 0


def show_or_update_config_version(
    options: Options, daemon: DaemonClient, conf: str, out: TextIO, err: TextIO
) -> int:
    """Print the versions, or with -r propose the file `conf` and wait until every member has it."""
    running = daemon.fetch_status().config_version
    if "r" not in options.numbers:
        out.write(f"{VERSION} config {running}\n")
        return 0
    text, proposed = read_validated_conf(options, conf, err, "Not reloading, configuration is not valid")
    wanted = options.numbers["r"]
    if wanted not in (0, proposed):
        raise StopError(f"{PROGRAM}: configuration file has version {proposed}, not {wanted}")
    if proposed == running:
        return 0
    limit_s = float(options.numbers["t"]) if options.numbers.get("t") else None
    try:
        _submit_config(daemon, text, limit_s, out, err)
    except StandfastError as error:
        if error.code == "daemon-timeout":
            raise StopError("Timed-out waiting for cluster", TIMED_OUT) from error
        raise StopError(f"{PROGRAM}: can't set version: {describe_refusal(error)}") from error
    return 0


def _submit_config(daemon: DaemonClient, text: str, limit_s: float | None, out: TextIO, err: TextIO) -> None:
    """Activate a configuration and print the daemon's progress. Raises StopError, StandfastError."""

    def ask(call: Call) -> Answer:
        return daemon.send_request(
            call, timeout_s=limit_s, progress=lambda text: print(text, file=out, flush=True)
        )

    outcome = submit_config(ask, text)
    if isinstance(outcome, Updated):
        err.write(f"Warning: {outcome.warning}\n" if outcome.warning else "")
        return
    if isinstance(outcome, Undetermined):
        if outcome.cause.code != "daemon-timeout":
            err.write(f"{PROGRAM}: {outcome.make_error()}\n")
        raise outcome.cause
    if isinstance(answer := outcome.answer, Failure):
        raise StandfastError(answer.text, code=answer.code)
    if not isinstance(answer, UpdateRejected):
        raise make_protocol_error("expected the result of an update")
    err.writelines(f"{line}\n" for line in answer.findings)
    raise StopError(f"{PROGRAM}: can't set version: Invalid argument ({answer.reason})")


def read_validated_conf(options: Options, conf: str, err: TextIO, refusal: str) -> tuple[str, int]:
    """Validate the file as -D specifies and return its text and version. Raises StopError with `refusal`."""
    try:
        data = read_file(conf, BYTES_MAX)
    except OSError as error:
        raise StopError(f"{conf}: {error.strerror}\n{PROGRAM}: {refusal}") from error
    loaded = load(conf, data)
    if options.check != "none" or loaded.cluster is None:
        err.writelines(f"{line}\n" for line in loaded.lines)
    if loaded.cluster is None:
        raise StopError(f"{PROGRAM}: {refusal}")
    return data.decode(), loaded.cluster.config_version


def set_debug(options: Options, daemon: DaemonClient) -> int:
    """Run `cman_tool debug` and return its exit status."""
    try:
        set_debug_mask(daemon.send_request, options.debug)
    except StandfastError as error:
        raise StopError(f"{PROGRAM}: can't set debug: {describe_refusal(error)}") from error
    return 0


def leave_cluster(options: Options, daemon: DaemonClient, out: TextIO, err: TextIO) -> int:
    """Run `cman_tool leave`. Return once the cluster releases this node or, with -w, once the daemon has exited."""
    limit_s = float(options.numbers["t"]) if options.numbers.get("t") else None
    deadline = None if limit_s is None else daemon.clock() + limit_s
    call = LeaveCluster(remove=options.remove, unless_busy=not options.force)
    try:
        for number, answer in enumerate(daemon.stream_answers(call, limit_s)):
            if options.remove and number == 0:  # a refusal has raised an error
                err.write(f"{PROGRAM}: {describe_permanent_leave().text}\n")
            if not isinstance(answer, Progress):
                break
            if options.remove:
                out.write(f"{answer.text}\n")
                out.flush()
            if not options.has("w"):
                break
        if not options.has("w"):
            if daemon.has_corosync:
                daemon.begin("node stop", (AFTER_LEAVE,))
            return 0
        while True:
            _poll_daemon_exit(daemon, deadline)
    except UnreachableError as error:
        if error.code == "daemon-timeout":
            raise StopError("Timed-out waiting for cluster", TIMED_OUT) from error
        if error.code not in ("daemon-died", "daemon-down") or not options.has("w"):
            raise StopError(f"{PROGRAM}: Error leaving cluster: {describe_refusal(error)}") from error
    except StandfastError as error:
        raise StopError(f"{PROGRAM}: Error leaving cluster: {describe_refusal(error)}") from error
    left = daemon.run("node stop", (AFTER_LEAVE,)) if daemon.has_corosync else ""
    if left:
        raise StopError(f"{PROGRAM}: left the cluster, but: {left}")
    return 0


def _poll_daemon_exit(daemon: DaemonClient, deadline: float | None) -> None:
    """Wait briefly. Raises UnreachableError if the daemon has exited, or StopError on timeout."""
    daemon.ask(GetStatus(), None if deadline is None else max(0.001, deadline - daemon.clock()))
    if deadline is not None and daemon.clock() >= deadline:
        raise StopError("Timed-out waiting for cluster", TIMED_OUT)
    daemon.pause(POLL_S)
