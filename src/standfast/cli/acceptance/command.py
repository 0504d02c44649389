"""standfast cluster test: starts every service on every eligible node, fences each node, and writes a report."""

import fcntl
import signal
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from msgspec import json

from standfast.cli.acceptance.record import BYTES_MAX, RunRecord, Step, parse_record
from standfast.cli.acceptance.report import describe_result, render_report
from standfast.cli.acceptance.steps import StepRunner
from standfast.cli.cluster.operation import OPERATION_OPTIONS, CommandRun, OperationResult, run_command
from standfast.cli.fencing.standfast_fence import REJOIN_S_MAX, FenceRefusedError
from standfast.cli.ledger.query_context import make_query_context
from standfast.cli.ledger.report import build_report_document
from standfast.cli.rhcs.clustat import fetch_raw_status
from standfast.cli.rollout.obstacles import TEST_ATTRIBUTE
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.wait import TIMEOUT
from standfast.command_line.declaration import Command, Invocation, Option, UsageError
from standfast.command_line.predicted_losses import require_force
from standfast.errors import StandfastError
from standfast.operations.daemon_client import make_daemon_client
from standfast.operations.ledger_files import read_with_preceding_month
from standfast.operations.services.attributes import write_attribute
from standfast.this_machine.conf_file import replace_file
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.paths import paths_under

PROGRAM = "standfast cluster test"


class AcceptanceResult(OperationResult, kw_only=True):
    """The JSON output."""

    test: RunRecord | None = None


@Command(
    PROGRAM,
    Option("--html <file>", "Write the report here (default: /var/lib/standfast/cluster-test.html)"),
    Option("--without <node>...", "Do not fence this node or test services on it"),
    Option(
        "--timeout <seconds>",
        f"Limit for each move and reboot (default: {REJOIN_S_MAX})",
        convert=TIMEOUT.convert,
        default=REJOIN_S_MAX,
    ),
    Option("--result", "Wait for the last test, show its result and write its report"),
    Option("--peer <resume|record>"),
    FORCE,
    *(option for option in OPERATION_OPTIONS if option.key != "pair"),
    description="Interrupts every service, and powers off each node while its services run. The test stops at the first "
    "failure, and always moves the services back. This node is fenced last, by another node that is reached over ssh "
    "and completes the test. Log in again afterwards and use --result.",
    exit_status="0 if the test passed, 1 if it failed or was refused, 130 if it was interrupted.",
    exclusive=("--result", "--dry-run"),
)
def _test_cluster(args: Invocation) -> int:
    if not args.timeout:
        raise UsageError("--timeout must be at least 1")
    result = AcceptanceResult(dry_run=args.dry_run)
    if args.peer:
        _AcceptanceTest(CommandRun(args), result).serve_peer()
        return 0
    return run_command(
        args, lambda operation: _AcceptanceTest(operation, result).run(), result, is_query=args.result
    )


class _AcceptanceTest:
    """This node's part of a test."""

    def __init__(self, operation: CommandRun, result: AcceptanceResult) -> None:
        self._operation, self._args, self._result = operation, operation.args, result
        self._here = make_query_context(self._args.environ)
        self._path = Path(paths_under(self._here.prefix).state_dir, "cluster-test.json")
        self._html = Path(self._args.html or self._path.with_suffix(".html"))
        self._runner = StepRunner(self._args, operation.report)

    def run(self) -> str:
        """Run a test, or fetch the last one's result, and return a summary. Raises StandfastError unless it passed."""
        is_query = self._args.result or self._args.dry_run
        with self._lock(waits=self._args.result), nullcontext() if is_query else self._announce_test():
            if self._args.result:
                record = self._fetch_result()
            else:
                record = self._result.test = self._runner.build_plan()
                peer = self._connect_peer(record)
                if not self._approve(record, peer):
                    return ""
                record.began_ms = self._here.now_ms()
                self._write_report(record)
                self._run_steps(record, leaves_last=bool(peer))
                if not record.ended_ms:
                    record = self._hand_over(record, peer)
            self._result.test = record
            self._write_report(record)
        self._operation.report(f"Report: {self._html}")
        if record.verdict != "passed":
            raise StandfastError(
                "\n".join(record.errors) or "the test did not finish; repeat it", code="step-failed"
            )
        return "The test passed, and every service is back on its original node"

    def serve_peer(self) -> None:
        """Complete the test of the node that is about to be fenced, or print the record once that has ended."""
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with self._lock(waits=self._args.peer == "record"):
            if self._args.peer == "resume":
                record = parse_record(self._args.stdin.read(BYTES_MAX) if self._args.stdin else "")
                self._save(record)
                with self._announce_test():
                    self._run_steps(record, leaves_last=False)
                self._write_report(record)
            text = self._path.read_text(errors="replace")
        self._args.print_message(text)

    @contextmanager
    def _lock(self, *, waits: bool) -> Iterator[None]:
        """Exclude other tests on this node, and turn file errors into StandfastError."""
        try:
            with self._path.with_suffix(".lock").open("a") as file:
                fcntl.flock(file, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
                yield
        except BlockingIOError:
            raise StandfastError(
                f"a test is running; wait for it with: {PROGRAM} --result", code="node-busy"
            ) from None
        except OSError as error:
            text = f"{error.filename or 'cannot write'}: {error.strerror}; check the path, and run as root on a node"
            raise StandfastError(text, code="step-failed") from error

    @contextmanager
    def _announce_test(self) -> Iterator[None]:
        """Set the attribute that blocks rollouts and other nodes' tests. It disappears if this node is fenced.

        A test sets it before it checks for others, so at most one of two simultaneous tests proceeds.
        """
        node = next(node.name for node in self._runner.cluster.fetch_status().nodes if node.local)
        try:
            write_attribute(
                make_daemon_client(self._args.environ),
                NodeAttribute(node, TEST_ATTRIBUTE, "running", AttributeKind.PRIVATE),
            )
            yield
        finally:
            try:
                write_attribute(
                    make_daemon_client(self._args.environ),
                    NodeAttribute(node, TEST_ATTRIBUTE, None, AttributeKind.PRIVATE),
                )
            except StandfastError as error:
                self._operation.report(f"Cannot delete the attribute {TEST_ATTRIBUTE}: {error}")

    def _connect_peer(self, record: RunRecord) -> str:
        """Return the node that will fence this one, or "" if this one is not to be fenced."""
        nodes = self._runner.cluster.fetch_status().nodes
        local = next(node.name for node in nodes if node.local)
        if local not in record.fenced_nodes:
            return ""
        peer = next((node.name for node in nodes if node.manager and not node.local), "")
        if not peer:
            raise StandfastError(f"no other node is online to fence {local}", code="request-failed")
        run = CommandRun(self._args)
        try:
            with run:
                run.access.connect([peer])
                run.access.run(peer, "cluster", "test", "--peer=record", "--help")  # an agent refuses --peer
        except StandfastError as error:
            text = f"fencing {local} needs ssh to {peer}; use --ssh-user, or skip it: --without {local}"
            if self._args.is_brief and run.transport.uses_agent(peer):
                raise StandfastError(text, code=error.code) from error
            error.add_note(text)
            raise
        return peer

    def _approve(self, record: RunRecord, peer: str) -> bool:
        plan = [step.title for step in record.steps]
        if peer:
            plan[-1] += f" (this node: your session ends, and {peer} completes the test)"
        plan += [
            "move the services back after each step",
            *(f"skip {node_name}" for node_name in record.untested),
        ]
        nodes = dict.fromkeys(node for nodes in record.placement.values() for node in nodes)
        require_force(
            self._runner.cluster.predict_losses(nodes), force=self._args.force, warn=self._operation.warn
        )
        fencing = " and powers off nodes without a shutdown" if record.fenced_nodes else ""
        return self._operation.approve(plan, f"interrupts all services{fencing}")

    def _run_steps(self, record: RunRecord, *, leaves_last: bool) -> None:
        """Run the remaining steps until one fails. After an interrupt, the report is written before it is raised."""
        try:
            for number, step in enumerate(record.steps[: -1 if leaves_last else None], 1):
                if step.result == "not run" and not record.errors:
                    self._operation.report(f"[{number}/{len(record.steps)}] {step.title}")
                    self._run_step(step, record)
                    self._restore_placement(record)
                    self._save(record)
        except (KeyboardInterrupt, OSError) as error:
            record.errors.append(str(error) or "the test was interrupted")
            self._operation.report("Moving the services back; press Ctrl-C to leave them where they are")
            try:
                self._restore_placement(record)
            finally:
                record.ended_ms = self._here.now_ms()
                self._write_report(record)
            for text in (*record.errors[1:], f"report: {self._html}"):
                error.add_note(text)
            raise
        if record.errors or not leaves_last:
            record.ended_ms = self._here.now_ms()

    def _run_step(self, step: Step, record: RunRecord) -> None:
        step.result = "interrupted"
        try:
            self._runner.run_step(step, record)
            step.result = "passed"
        except (StandfastError, FenceRefusedError) as error:
            step.result = "failed"
            record.errors.append(f'step "{step.title}" failed: {error}')
        self._operation.report(describe_result(step))

    def _restore_placement(self, record: RunRecord) -> None:
        try:
            self._runner.restore_placement(record)
        except StandfastError as error:
            record.errors.append(f"cannot restore the placement: {error}")

    def _hand_over(self, record: RunRecord, peer: str) -> RunRecord:
        """Have the peer run the last step. This returns only if the step does not power this node off."""
        record.handed_to = peer
        self._write_report(record)
        self._operation.report(f"{peer} now fences this node. Log in again, and run: {PROGRAM} --result")
        command = ("cluster", "test", "--peer=resume", "--json", f"--timeout={self._args.timeout}")
        try:
            with CommandRun(self._args) as run:  # the peer has rebooted since the first connection
                run.access.connect([peer])
                return parse_record(
                    run.access.run(peer, *command, stdin=json.encode(record).decode(), timeout_s=None)
                )
        except (StandfastError, KeyboardInterrupt) as error:
            error.add_note(f"{peer} may still fence this node; see: {PROGRAM} --result")
            raise

    def _fetch_result(self) -> RunRecord:
        if not self._path.exists():
            raise StandfastError(
                f"no test has run on this node; start one with: {PROGRAM}", code="request-failed"
            )
        record, access = parse_record(self._path.read_text(errors="replace")), self._operation.access
        if (peer := record.handed_to) and not record.ended_ms and not access.is_local(peer):
            self._operation.report(f"Waiting for {peer} to complete the test")
            access.connect([peer])
            theirs = parse_record(access.run(peer, "cluster", "test", "--peer=record", timeout_s=None))
            record = theirs if theirs.began_ms == record.began_ms else record
        for step in record.steps:
            self._operation.report(f"{step.title}\n{describe_result(step)}")
        return record

    def _save(self, record: RunRecord) -> None:
        replace_file(str(self._path), json.encode(record))

    def _write_report(self, record: RunRecord) -> None:
        span_ms = record.began_ms, max(record.began_ms + 1, record.ended_ms or self._here.now_ms())
        ledger = read_with_preceding_month(self._here.prefix, *span_ms)
        events = build_report_document(self._here.prefix, fetch_raw_status, ledger, span_ms)
        self._html.write_text(render_report(record, events), encoding="utf-8")
        self._save(record)
