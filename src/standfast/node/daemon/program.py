"""standfastd: the daemon of one node. It reads its configuration, joins the cluster and manages services.

The disk I/O threads are started in advance: if a new thread dies of a memory shortage while starting, Python
waits for it forever.
"""

import asyncio
import logging
import os
import selectors
import signal
import sys
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from threading import Barrier
from typing import NoReturn, assert_never, override

from msgspec.structs import replace

from standfast.cluster.maintenance.local_mode import may_keep_services
from standfast.cluster.replication.replica import Session
from standfast.command_line.declaration import Command, Invocation, Option, UsageError
from standfast.command_line.dispatch import dispatch_command
from standfast.conf.fencing.fence_effects import needs_sbd_daemon
from standfast.conf.fencing.self_fencing import find_driver_setting, find_plan
from standfast.engine.contract import Engine
from standfast.engine.corosync import corosync as corosync_engine
from standfast.engine.corosync.blocking import start_spare_threads
from standfast.engine.corosync.corosync import CorosyncEngine
from standfast.engine.solo import SoloEngine
from standfast.errors import ConfError, RefusedError, StandfastError
from standfast.fencing.sbd import SBD_REQUIRED
from standfast.linux.fence_disk_io import describe_running_sbd
from standfast.linux.file_replacement import replace_file
from standfast.linux.watchdog import (
    AUTO,
    DEFAULT_DEVICE,
    WATCHDOG_REQUIRED,
    WATCHDOG_VARIABLE,
    Watchdog,
    choose_watchdog_device,
    open_watchdog_device,
)
from standfast.membership.votes import build_vote_table
from standfast.node.agents.memory_privilege import reset_inherited_process_state
from standfast.node.control.control_socket import open_control_socket
from standfast.node.corosync.corosync_process import CONF
from standfast.node.corosync.node_list_server import serve_node_list, serve_solo_node_list
from standfast.node.daemon import exit_reason as exits
from standfast.node.daemon.address_lifetime_subsystem import keep_inherited_addresses
from standfast.node.daemon.assembly import Daemon
from standfast.node.daemon.fencing.lossy_link_guard import guard_link_while_connecting
from standfast.node.daemon.sd_notify import send_final_status
from standfast.node.daemon.start_signals import EarlySignalHandlers, SignalKeepingLoop, block_signals_for_exec
from standfast.node.daemon.startup_inputs import StartupInputs, load_startup_inputs
from standfast.node.daemon.watchdog_keeper import WatchdogKeeper, refuse_start_if_reset_due
from standfast.node.fencing.watcher_client import (
    WatcherClient,
    disarm_orphaned_watchdog,
    is_watchdog_orphaned,
)
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.incidents import CRASHED, DEFECT_FILE, IncidentWarnings, describe_exception
from standfast.node.files.log import (
    FailureStreak,
    QueuedStream,
    capture_interpreter_messages,
    configure_logging,
    print_daemon_message,
)
from standfast.node.files.log_queue import FILE_QUEUE, STDERR_QUEUE, flush_logs
from standfast.node.files.node_paths import NodePaths, build_node_paths
from standfast.node.files.recorder import Recorder
from standfast.node.stall_detection import (
    StallDetectingSelector,
    StallDetector,
    compute_stall_threshold_ms,
    read_boottime_ms,
)
from standfast.node.startstop.unit_handover import hand_over_to_unit, replace_example_corosync
from standfast.resources.agent_call import AGENT_DIRECTORY
from standfast.services.defects import DefectBoundary
from standfast.this_machine.node_settings import find_name_override, find_setting
from standfast.this_machine.watchdog_choice import inspect_watchdog, prepare_watchdog
from standfast.this_machine.watchdog_module import load_watchdog_module
from standfast.wire.ledger import INTERNAL_ERROR
from standfast.wire.paths import PREFIX_VARIABLE

# The same timeout as for a first start. Source: sd_notify(3), EXTEND_TIMEOUT_USEC, which also applies to WatchdogSec=.
RESTART_MS_MAX = 300_000

logger = logging.getLogger(__name__)
READY = b"0"
THREADS = 6  # number of calls that can block in the kernel before further calls are queued
START_S_MAX = 30.0


class PrestartedExecutorLoop(SignalKeepingLoop):
    """An event loop that starts all executor threads up front and needs no new thread to shut down."""

    def __init__(self, selector: selectors.BaseSelector) -> None:
        """Raises RuntimeError if the threads cannot be started."""
        super().__init__(selector)
        self._io_pool = ThreadPoolExecutor(THREADS, thread_name_prefix="waits")
        self.set_default_executor(self._io_pool)
        barrier = Barrier(THREADS + 1)
        for _ in range(THREADS):
            self._io_pool.submit(barrier.wait, START_S_MAX)
        barrier.wait(START_S_MAX)

    @override
    async def shutdown_default_executor(
        self,
        timeout: float | None = None,
    ) -> None:
        """Shut down the executor without waiting for its threads. Called by asyncio.Runner."""
        self._io_pool.shutdown(wait=False)


def main(
    argv: Sequence[str],
    environ: Mapping[str, str],
    open_watchdog: Callable[[Path], Watchdog] = open_watchdog_device,
) -> int:
    """Run the daemon and return its ExitStatus. A restart re-executes the process and does not return."""
    try:
        return dispatch_command(
            "standfastd", argv, sys.stdout, sys.stderr, environ, open_watchdog=open_watchdog
        )
    finally:
        flush_logs()


@Command(
    "standfastd",
    Option(
        "--engine <corosync|local|solo>",
        "Use corosync, run several nodes on this machine, or run a single node",
        required=True,
    ),
    Option("--foreground", "Do not fork into the background"),
    Option("--sequencer <socket>", "The socket of the local engine's sequencer"),
    Option("--name <node>", "This node's name in cluster.conf", default=""),
    Option(
        "--agents <directory>...", f"Look for resource agents here before {AGENT_DIRECTORY}", convert=Path
    ),
    Option(
        "--watchdog <device-file>",
        f'The watchdog that resets a hung node, such as {DEFAULT_DEVICE}, or "none". The default, "auto", uses the '
        f"variable {WATCHDOG_VARIABLE} from the environment or /etc/default/standfast, and no watchdog if that is unset",
        default=AUTO,
    ),
    exit_status="0 after leaving the cluster; 1 after an internal error, the loss of the engine, or a failed stop without "
    "quorum; 2 for invalid options; 3 if the configuration, the machine or the cluster prevents it from running; 4 if a "
    "signal or a kill request ended it before it had stopped its services.",
    usage_status=exits.ExitStatus.USAGE,
)
def _start_daemon(options: Invocation, open_watchdog: Callable[[Path], Watchdog]) -> int:
    if (options.engine == "local") is not (options.sequencer is not None):
        raise UsageError("--sequencer is required with --engine local, and not allowed with other engines")
    environ, agents = options.environ, (*options.agents, Path(AGENT_DIRECTORY))
    try:
        ready = (lambda: None) if options.foreground else fork_to_background()
        configure_logging(sys.stderr)
        reset_inherited_process_state((signals := EarlySignalHandlers()).handlers)
        if _try_systemd_handover(options, environ):
            return exits.ExitStatus.CLEAN
        setup = load_startup_inputs(
            environ, signals, name=options.name, engine=options.engine, agent_directories=agents
        )
        _refuse_start_without_sbd(setup)
        keep_inherited_addresses(setup)
        stall_detector = StallDetector()
        with asyncio.Runner(
            loop_factory=lambda: PrestartedExecutorLoop(StallDetectingSelector(stall_detector))
        ) as runner:
            open_chosen = partial(_open_configured_watchdog, setup, options, environ, open_watchdog)
            exit_reason = runner.run(
                _run_with_watchdog(setup, options, stall_detector, ready, open_chosen, signals=signals)
            )
    except ConfError as failure:
        for line in str(failure).splitlines():
            sys.stderr.write(f"{line}\n")
        return exits.ExitStatus.REFUSED
    except StandfastError as failure:
        if isinstance(failure, RefusedError):
            return _report_refusal(str(failure), environ)
        print_daemon_message(str(failure))
        return exits.ExitStatus.FAILURE
    except OSError as failure:
        where = f"{failure.filename}: " if failure.filename else ""
        print_daemon_message(f"{where}{failure.strerror or failure}; the daemon cannot run without it")
        return exits.ExitStatus.FAILURE
    except Exception as failure:  # noqa: BLE001 - the daemon exits and leaves its services to the next daemon
        if _is_out_of_memory(failure):
            print_daemon_message(
                "the daemon is out of memory; its services are left running for the next daemon"
            )
            return exits.ExitStatus.FAILURE
        _report_unexpected_exception(build_node_paths(environ.get(PREFIX_VARIABLE, "")), failure)
        return exits.ExitStatus.FAILURE
    return _exit_or_restart(exit_reason, environ)


def _try_systemd_handover(options: Invocation, environ: Mapping[str, str]) -> bool:
    if options.engine != "corosync":
        return False
    paths = build_node_paths(environ.get(PREFIX_VARIABLE, ""))
    device = choose_watchdog_device(options.watchdog, find_setting(WATCHDOG_VARIABLE, environ))
    return hand_over_to_unit(paths, find_name_override(environ, options.name), device)


def _refuse_start_without_sbd(setup: StartupInputs) -> None:
    """Raise RefusedError if fencing this node would report success without resetting it.

    A daemon that finds services running starts regardless: its absence would cause exactly that fencing.
    """
    if (
        not setup.found_running
        and needs_sbd_daemon(setup.config, setup.me.nodeid)
        and not describe_running_sbd()
    ):
        raise RefusedError(SBD_REQUIRED, code="sbd-not-running")


async def _run_with_watchdog(
    setup: StartupInputs,
    options: Invocation,
    stall_detector: StallDetector,
    ready: Callable[[], None],
    open_watchdog: Callable[[], Watchdog | None],
    *,
    signals: EarlySignalHandlers,
) -> exits.ExitReason:
    # Applies from before the watchdog is opened until the daemon installs its own handlers.
    _cancel_task_on_signal(signals)
    watchdog, is_on_demand = open_watchdog(), _is_watchdog_on_demand(options)
    if watchdog is not None and not is_on_demand:  # only a permanent one can fence without a lease
        setup = replace(setup, me=replace(setup.me, watchdog_ms=watchdog.timeout_ms))
    history = NodeHistory(setup.paths.history)
    session = Session(me=setup.me, config=setup.config, document=setup.document, store=setup.me.store)
    needs_daemon = setup.found_running and not may_keep_services(session)
    keeper = WatchdogKeeper(
        watchdog=watchdog,
        notify_settings=setup.notify_settings,
        grace_file=setup.paths.grace_period_file,
        boot_id=setup.me.boot_id,
        may_run=needs_daemon,
        prepare_device=partial(prepare_watchdog, options.environ) if is_on_demand else None,
    )
    try:
        keeper.start()
        await asyncio.sleep(0)  # an earlier signal cancels the task here
        exit_reason = await _connect_and_run(
            setup, options, stall_detector, history=history, ready=ready, keeper=keeper
        )
        if isinstance(exit_reason, exits.Restarting):
            block_signals_for_exec()
            keeper.notifier.extend_timeout(RESTART_MS_MAX)
        return exit_reason
    except asyncio.CancelledError:
        history.add("daemon.signalled", setup.me.name, "exiting before joining the cluster")
        return exits.Told(at_once=needs_daemon)
    except ExceptionGroup as failure:
        if not _is_out_of_memory(failure):
            with DefectBoundary("recording an event"):
                text = f"internal error ({describe_exception(failure)})"
                history.add("daemon.ended", setup.me.name, text, detail=INTERNAL_ERROR)
        raise
    finally:
        keeper.close()


def _cancel_task_on_signal(before: EarlySignalHandlers) -> None:
    """Make SIGTERM and SIGINT cancel the current task, including a signal that has already arrived."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    if before.is_exit_requested:
        task.cancel()


async def _connect_and_run(
    setup: StartupInputs,
    options: Invocation,
    stall_detector: StallDetector,
    *,
    history: NodeHistory,
    ready: Callable[[], None],
    keeper: WatchdogKeeper,
) -> exits.ExitReason:
    """Connect to the selected engine and run the daemon until it exits."""
    me, votes = setup.me, build_vote_table(setup.config)
    run_on = partial(
        run_daemon, setup, stall_detector=stall_detector, history=history, ready=ready, keeper=keeper
    )
    if options.engine == "corosync":
        await replace_example_corosync(setup.paths, me.cluster)
        async with serve_node_list(
            CONF, setup.paths.cluster_conf, setup.config, me.nodeid, history
        ) as server:
            keeper.notifier.send_status("looking for other nodes")
            async with guard_link_while_connecting(setup, history):
                corosync = await corosync_engine.attach(me.nodeid, me.name, me.cluster, votes)
            return await run_on(corosync, corosync.token_ms, refuse_probes=server.close)
    if options.sequencer is None:
        solo = SoloEngine(me.nodeid, me.name, votes, view_id=time.time_ns() // 1_000_000)
        if setup.paths.prefix:  # the machine's key and ports belong to another installation
            return await run_on(solo, None)
        async with serve_solo_node_list(setup.paths.cluster_conf, setup.config, history):
            return await run_on(solo, None)
    from standfast.engine.local.local import attach  # not needed on production machines

    local = await attach(options.sequencer, me.nodeid, me.name, votes)
    return await run_on(local, local.token_ms)


async def run_daemon(
    setup: StartupInputs,
    engine: Engine,
    token_ms: int | None,
    *,
    stall_detector: StallDetector,
    history: NodeHistory,
    ready: Callable[[], None],
    keeper: WatchdogKeeper,
    refuse_probes: Callable[[], None] = lambda: None,
) -> exits.ExitReason:
    """Run the daemon and return its exit reason. `ready` is called once the control socket accepts calls.

    `token_ms` sets the threshold for stall detection. It is None for the solo engine, which needs none.
    `refuse_probes` shows the peers that this node withdraws, however long its services need to stop.
    """
    start_spare_threads()
    FILE_QUEUE.start()
    STDERR_QUEUE.start()
    capture_interpreter_messages()
    incidents = IncidentWarnings(setup.paths.state_dir)
    DefectBoundary.reporter = incidents.report_defect
    listener = open_control_socket(setup.paths.control_socket)
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[exits.ExitReason] = loop.create_future()
    loop.set_exception_handler(_LoopExceptionHandler(ended).handle_exception)
    exit_reasons: list[exits.ExitReason] = []
    recorder = Recorder(setup.paths.record, setup.version)
    recorder.start()
    try:
        async with asyncio.TaskGroup() as tasks:
            daemon = Daemon(
                setup,
                engine,
                stall_detector,
                keeper,
                engine if isinstance(engine, CorosyncEngine) else None,
                history=history,
                incidents=incidents,
                record=recorder.record_event,
                listener=listener,
                tasks=tasks,
                exit_reason=ended,
            )
            await daemon.start(None if token_ms is None else compute_stall_threshold_ms(token_ms))
            ready()
            keeper.notifier.send_ready()
            exit_reason = await ended
            logger.info("daemon.ending", extra={"because": type(exit_reason).__name__})
            if isinstance(exit_reason, exits.GaveWay) and exit_reason.is_urgent:
                refuse_probes()
            exit_reasons.append(await daemon.shut_down(exit_reason))
            raise _CancelTaskGroupError
    except* _CancelTaskGroupError:
        pass
    finally:
        recorder.close()
    return exit_reasons[0]


class _CancelTaskGroupError(Exception):
    """Raised inside the daemon's task group to cancel the remaining tasks at exit."""


class _LoopExceptionHandler:
    """Handles uncaught exceptions. An OSError, such as a resource shortage, is logged; others terminate the daemon."""

    def __init__(self, exit_reason: asyncio.Future[exits.ExitReason]) -> None:
        self._exit_reason = exit_reason
        self._repeated_errors = FailureStreak()

    def handle_exception(self, _: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        """Called by the event loop with an exception in one of its callbacks."""
        failure = context.get("exception")
        if not isinstance(failure, BaseException) or isinstance(failure, OSError):
            self._repeated_errors = self._repeated_errors.add_attempt(
                f"{context.get('message')}: {failure}", read_boottime_ms()
            )
            if message := self._repeated_errors.log_message:
                logger.warning("loop.trouble", extra={"trouble": message})
        elif not self._exit_reason.done():
            self._exit_reason.set_exception(failure)


def _is_watchdog_on_demand(options: Invocation) -> bool:
    """Return True if neither an option nor this machine's settings name a watchdog or rule one out."""
    return options.watchdog == AUTO and not find_setting(WATCHDOG_VARIABLE, options.environ)


def _open_configured_watchdog(
    setup: StartupInputs,
    options: Invocation,
    environ: Mapping[str, str],
    open_watchdog: Callable[[Path], Watchdog],
) -> Watchdog | None:
    """Open the watchdog or connect to the watcher that owns it, or log that there is none. Raises RefusedError."""
    device = choose_watchdog_device(options.watchdog, find_setting(WATCHDOG_VARIABLE, environ))
    driver = find_driver_setting(setup.config, setup.me.nodeid) if _is_watchdog_on_demand(options) else ""
    if (device is not None or driver) and setup.found_running:
        refuse_start_if_reset_due(setup.paths.grace_period_file, setup.me.boot_id)
    if is_watchdog_orphaned(watcher := setup.paths.get_watcher_socket(setup.me.boot_id)):
        disarm_orphaned_watchdog(watcher, inspect_watchdog(environ).device)
    if watcher.exists():
        return WatcherClient(watcher, str(device or inspect_watchdog(environ).device or watcher))
    if driver:
        return open_watchdog(prepare_watchdog(environ, driver))
    if device is not None:
        load_watchdog_module(environ, device)
        return open_watchdog(device)
    if find_plan(setup.config, setup.me.nodeid) is not None:
        raise RefusedError(WATCHDOG_REQUIRED, code="watchdog-unusable")
    text = (
        f"{DEFAULT_DEVICE} exists but is not used"
        if DEFAULT_DEVICE.exists()
        else "this machine has no watchdog"
    )
    logger.info("watchdog.none", extra={"text": f"{text}; a hung node will not reset itself"})
    return None


def _report_refusal(text: str, environ: Mapping[str, str]) -> int:
    """Print why the daemon does not run, and leave it as the unit's status, which `standfast node start` quotes."""
    print_daemon_message(text)
    send_final_status(environ, text)
    return exits.ExitStatus.REFUSED


def _exit_or_restart(exit_reason: exits.ExitReason, environ: Mapping[str, str]) -> int:
    match exit_reason:
        case exits.Left() | exits.Detached() | exits.Told(at_once=False):
            return exits.ExitStatus.CLEAN
        case exits.Refused(text=text):
            return _report_refusal(text, environ)
        case exits.EngineLost(text=text) | exits.GaveWay(reason=text) | exits.Stuck(text=text):
            print_daemon_message(text)
            return exits.ExitStatus.FAILURE
        case exits.Killed(reason=text):
            print_daemon_message(text)
            return exits.ExitStatus.IMMEDIATE
        case exits.Told():
            return exits.ExitStatus.IMMEDIATE
        case exits.Restarting():
            return _reexecute()
        case _:
            assert_never(exit_reason)


def _reexecute() -> NoReturn:
    """Re-execute this program in the same process, as a new incarnation."""
    arguments = list(sys.orig_argv)
    if "--foreground" not in arguments:
        arguments.append("--foreground")  # already daemonized
    flush_logs()
    os.execv(sys.executable, arguments)


def _is_out_of_memory(failure: Exception) -> bool:
    if isinstance(failure, ExceptionGroup):
        return failure.subgroup(MemoryError) is not None
    return isinstance(failure, MemoryError)


def _report_unexpected_exception(paths: NodePaths, failure: Exception) -> None:
    """Save the traceback of an unexpected exception in defect.log and print a one-line error."""
    file, trace = paths.state_dir / DEFECT_FILE, "".join(traceback.format_exception(failure))
    stderr, is_terminal = QueuedStream(sys.stderr), sys.stderr.isatty()

    def save_trace() -> None:
        try:
            replace_file(file, f"{CRASHED} ({describe_exception(failure)})\n{trace}".encode(errors="replace"))
        except OSError:
            if is_terminal:
                stderr.write(trace)

    FILE_QUEUE.submit(save_trace)
    if not is_terminal:
        stderr.write(trace)
    print_daemon_message(
        f"it exited with an internal error, described in {file}; its services are left running"
    )


def run() -> NoReturn:
    """Run the daemon as a program."""
    sys.exit(main(sys.argv[1:], os.environ))


def fork_to_background() -> Callable[[], None]:
    """Fork, and return in the child a callback that signals readiness. The parent does not return.

    The child still logs to the parent's standard error. Call this before any thread is started.
    """
    readable, writable = os.pipe()
    if os.fork():
        os.close(writable)
        is_ready = os.read(readable, 1) == READY
        os._exit(0 if is_ready else 1)
    os.close(readable)
    os.setsid()
    null_fd = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1):
        os.dup2(null_fd, descriptor)
    os.close(null_fd)
    sys.stdout.flush()

    def ready() -> None:
        os.write(writable, READY)
        os.close(writable)

    return ready
