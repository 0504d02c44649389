"""standfast node stop: gracefully stops this node's services, the daemon and corosync."""

import shlex
import shutil
import signal
import sys
from collections.abc import Callable
from contextlib import nullcontext, suppress

from standfast.cluster.maintenance.requests import read_stored_maintenance
from standfast.command_line.declaration import YES, Argument, Command, Invocation, Option, UsageError
from standfast.command_line.dispatch import run_program
from standfast.command_line.node_departure import (
    check_local_departure,
    describe_departure,
    list_local_services,
)
from standfast.errors import EngineError, StandfastError, UnreachableError
from standfast.ids import BootId
from standfast.linux.file_replacement import remove_file
from standfast.linux.process_table import describe_process
from standfast.linux.systemd import COROSYNC_UNIT, DAEMON_UNIT, DEVICE_UNIT, find_systemd
from standfast.linux.waiting import pause
from standfast.messages.overrides import describe_permanent_leave
from standfast.node.agents.running_agents import kill_services, list_ancestor_service_pids
from standfast.node.corosync.corosync_conf import is_generated_conf
from standfast.node.corosync.corosync_process import CONF
from standfast.node.corosync.running_corosync import RunningCorosync, find_corosync_process
from standfast.node.files.boot_and_epoch import read_boot_id
from standfast.node.files.lock import ProcessHandle
from standfast.node.files.node_paths import NodePaths, build_node_paths
from standfast.node.files.store_files import read_store
from standfast.node.services.trees import TreeStore
from standfast.node.startstop import daemon_call
from standfast.node.startstop.steps import Step, StepRunner, hold_start_stop_lock, run_steps
from standfast.this_machine.dlm_state import DlmFiles
from standfast.wire.control import protocol as control
from standfast.wire.control.objections import CALL_S_MAX, GetObjections, Objections
from standfast.wire.control.quorum_loss import (
    describe_quorum_loss,
    leaving_breaks_quorum,
    list_remaining_members,
)
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast node stop"
BOOT_ID_VARIABLE = "STANDFAST_BOOT_ID"
END_S_MAX = 60.0  # timeout for the daemon's exit after it has left the cluster
POLL_S = 0.3  # interval between checks for services that are still stopping
TERM_S_MAX = 10.0  # timeout for the daemon's exit after SIGKILL
INTERRUPTED = (
    "interrupted; a leave that has started continues: check it with standfast status, or resume waiting "
    "with standfast node stop"
)


@Command(
    PROGRAM,
    Argument(
        "[<node>...]", 'Stop these nodes instead; the options are then those of "standfast cluster stop"'
    ),
    Option("--remove", "Leave permanently, so that the other nodes no longer expect this node's votes"),
    Option(
        "--force",
        "Proceed even if data would be lost. Kill unresponsive processes; the other nodes then fence this node",
    ),
    Option("--no-check", "Do not check whether data would be lost, as in a shutdown of the machine"),
    Option("--services-only", "Move the services off, but keep voting and fencing (service rgmanager stop)"),
    Option(
        "--keep-services", "Fail unless this node is in maintenance mode, which leaves its services running"
    ),
    YES,
    Option("--after-leave"),  # for cman_tool leave
    Option("--if-leaving"),  # for the last step of standfast cluster stop
    Option("--json", "Report each step as a JSON object, one per line"),
    description="On a terminal, it names the services that it interrupts, and asks first if the other nodes "
    "would lose quorum.",
    with_arguments="standfast cluster stop",
    exit_status="0 if everything has stopped, 1 if not, 2 for a usage error, 130 if interrupted.",
)
def main(args: Invocation) -> int:
    """Stop this node, or only its services."""
    if args.keep_services and args.force:
        raise UsageError("--keep-services cannot be combined with --force")
    if args.services_only and args.remove:
        raise UsageError("--services-only cannot be combined with --remove")
    paths = build_node_paths(args.environ.get(PREFIX_VARIABLE, ""))
    boot_id = BootId(read_boot_id(args.environ.get(BOOT_ID_VARIABLE, "")))
    if args.is_for_terminal and not (args.after_leave or args.force):
        _review_stop(args, paths)

    def work(steps: StepRunner) -> str:
        if args.keep_services and read_stored_maintenance(read_store(paths, boot_id)) is None:
            raise StandfastError(
                "this node is not in maintenance mode; run: standfast cluster maintenance on",
                code="not-in-maintenance",
            )
        if not (args.no_check or args.after_leave or args.if_leaving):
            check_local_departure(args)
        if args.remove:
            args.print_error(describe_permanent_leave().text)
        steps.reporter.report_title("Stopping services" if args.services_only else "Stopping cluster")
        stop = _NodeStopSequence(args, paths, boot_id, steps)
        if args.services_only:
            return stop.stop_manager()
        with hold_start_stop_lock(paths, args.command_name):
            result = stop.run()
        if not args.after_leave:
            stop.deactivate_units(daemon_call.MANAGER_UNIT, daemon_call.MEMBERSHIP_UNIT)
        return result

    return run_steps(work, INTERRUPTED, as_json=args.json, out=args.out, err=args.err, is_brief=args.is_brief)


def _review_stop(args: Invocation, paths: NodePaths) -> None:
    """Print what happens to services, or ask if the others lose quorum. Raises StandfastError if the answer is no."""
    status = daemon_call.fetch_daemon_status(paths.control_socket)
    if status is None:
        return
    warning = "" if args.services_only or args.remove else describe_quorum_loss(status)
    if warning and args.is_interactive and not args.confirm(f"{warning}\nStop this node?"):
        raise StandfastError(
            "nothing was stopped; to stop this node without confirmation, add --yes", code="not-left"
        )
    if (
        args.keep_services
        or args.if_leaving
        or any(service.frozen for service in list_local_services(status))
    ):
        return  # these stops are refused, or leave the services as they are
    if not warning and (effects := describe_departure(args, status)):
        args.print_message(effects)


class _NodeStopSequence:
    """Runs the steps that stop this node."""

    def __init__(self, options: Invocation, paths: NodePaths, boot_id: BootId, steps: StepRunner) -> None:
        self._options = options
        self._paths = paths
        self._boot_id = boot_id
        self._steps = steps
        self._manager = find_systemd() if not paths.prefix else None
        self._did_anything = False
        self._in_maintenance = read_stored_maintenance(read_store(paths, boot_id)) is not None
        self._has_killed = False
        self._spared: tuple[int, ...] = ()

    def run(self) -> str:
        """Stop the node and return the summary line. Raises StandfastError, OSError."""
        if self._options.after_leave:
            return self._stop_corosync_after_leave()
        self._stop_daemon()
        self._refuse_or_kill_leftovers()
        if not self._paths.prefix:
            self._stop_units()
            self._stop_corosync()
        self._remove_runtime_files()
        if self._spared:
            names = ", ".join(map(describe_process, self._spared))
            raise StandfastError(
                f"this command runs under {names} of a service, which was not killed; log in another way "
                "and repeat the command, or reboot this machine",
                code="processes-spared",
            )
        if self._has_killed and (left := self._list_remaining_services()):
            return (
                f"the processes were killed; addresses, mounts and units of {', '.join(left)} may remain: "
                "reboot this machine, or start a daemon to recover them: standfast node start"
            )
        if self._in_maintenance:
            return "the cluster stack is down; services are left running in maintenance mode"
        return "this node is down" if self._did_anything else "this node is already down"

    def stop_manager(self) -> str:
        """Stop the service manager and wait until no service is left here. Raises StandfastError, OSError."""
        if self._in_maintenance:
            return "services are left running in maintenance mode"
        daemon = daemon_call.await_running_daemon(self._paths, self._steps)
        if daemon is None and not (self._manager is not None and self._manager.is_busy(DAEMON_UNIT)):
            self._refuse_or_kill_leftovers()
            return "this node is already down"
        with daemon or nullcontext(), self._steps.step("manager", "Stopping rgmanager") as step:
            while True:
                daemon_call.start_or_stop_rgmanager(self._paths, stopped=True)
                status = daemon_call.fetch_daemon_status(
                    self._paths.control_socket, daemon_call.LEAVING_S_MAX
                )
                if (
                    status is not None
                    and daemon_call.has_manager_stopped(status)
                    and {service.name for service in status.services or () if service.debug_node}.issuperset(
                        self._list_remaining_services()
                    )
                ):
                    break
                self._report_remaining_services(step)
                pause(POLL_S)
        self.deactivate_units(daemon_call.MANAGER_UNIT)
        return "rgmanager is stopped; this node is still a member"

    def deactivate_units(self, *units: str) -> None:
        """Make the units of stages that have ended inactive, except for the one that runs this command."""
        manager = self._manager
        for unit in units:
            if manager is not None and manager.is_busy(unit) and not manager.has_job(unit):
                manager.stop(unit)

    def _stop_corosync_after_leave(self) -> str:
        """Stop corosync once the leaving daemon has exited. Does nothing if the daemon stays or a new one has started."""
        daemon = daemon_call.await_running_daemon(self._paths, self._steps)
        if daemon is not None:
            with daemon:
                if not self._await_exit(daemon):
                    return "the daemon is still running"
        self._refuse_or_kill_leftovers()
        if not self._paths.prefix:
            self._stop_units()
            self._stop_corosync()
        return "this node is down"

    def _stop_daemon(self) -> None:
        should_wait = not self._options.force
        try:
            daemon = daemon_call.await_running_daemon(
                self._paths,
                self._steps,
                daemon_call.DAEMON_READY_S_MAX if should_wait else daemon_call.STATUS_S_MAX,
            )
        except UnreachableError:
            daemon = None if should_wait else daemon_call.find_lock_holder(self._paths.lock)
            if daemon is None:
                raise
            with daemon, self._steps.step("kill", "Killing the daemon"):
                self._kill_daemon_and_services(daemon)
            return
        if daemon is None:
            return
        self._did_anything = True
        with daemon:
            try:
                title = (
                    "Leaving the cluster"
                    if self._in_maintenance
                    else "Stopping services and leaving the cluster"
                )
                with self._steps.step("leave", title) as step:
                    self._leave(daemon, step)
            except UnreachableError:
                if not self._options.force:
                    raise
                with self._steps.step("kill", "Killing the daemon"):
                    self._kill_daemon_and_services(daemon)

    def _leave(self, daemon: ProcessHandle, step: Step) -> None:
        """Ask the daemon to leave, and wait until it has exited. Raises StandfastError."""
        path = self._paths.control_socket
        status = daemon_call.fetch_daemon_status(path)
        if status is None:
            return  # the daemon is already exiting
        if self._options.if_leaving and status.full_stop is None and not daemon_call.is_leaving(status):
            raise StandfastError("nothing was stopped, because this node is not leaving", code="not-left")
        if status.maintenance is None:
            if not self._options.remove and (warning := describe_quorum_loss(status)):
                step.note(warning)
            for line in list_states_lost_at_full_stop(status):
                step.note(line)
            self._warn_of_shutdown_blockers(step)
        try:
            answer = daemon_call.call_daemon(
                path,
                control.LeaveCluster(remove=self._options.remove),
                progress=step.note,
                on_poll=lambda: self._report_remaining_services(step),
            )
        except ConnectionError, FileNotFoundError:
            # The daemon exited before answering; remaining services are checked later.
            answer = control.Acknowledged()
        if isinstance(answer, control.Failure) and answer.code == "leaving-already":
            step.note(answer.text)
            if not self._await_exit(daemon, lambda: self._report_remaining_services(step)):
                raise StandfastError(
                    "the cluster cancelled this node's leave; see: standfast report --events", code="not-left"
                )
        elif isinstance(answer, control.Failure) and answer.code == "services-left":
            step.note(answer.text)
        elif not isinstance(answer, control.Acknowledged):
            raise StandfastError(
                f"this node cannot leave: {daemon_call.describe_call_failure(answer)}", code="not-left"
            )
        if not daemon.has_exited(END_S_MAX):
            raise UnreachableError(
                f"standfastd, process {daemon.pid}, left the cluster but has not exited; see its log, or "
                "kill it with: standfast node stop --force",
                code="daemon-stays",
            )

    def _warn_of_shutdown_blockers(self, step: Step) -> None:
        """Warn if a resource cannot spare this node. The node stops whatever the answer is, or without one."""
        limit_s = daemon_call.STATUS_S_MAX if self._options.force else CALL_S_MAX
        with suppress(UnreachableError, OSError):
            answer = daemon_call.call_daemon(self._paths.control_socket, GetObjections(), limit_s=limit_s)
            for objection in answer.objections if isinstance(answer, Objections) else ():
                step.note(f"warning: {objection.describe('this node')}")

    def _await_exit(self, daemon: ProcessHandle, on_poll: Callable[[], None] = lambda: None) -> bool:
        """Wait until the leaving daemon has exited. Return False if it is not, or no longer, leaving."""
        while not daemon.has_exited(1.0):
            status = daemon_call.fetch_daemon_status(self._paths.control_socket, daemon_call.LEAVING_S_MAX)
            if status is not None and not daemon_call.is_leaving(status):
                return False
            on_poll()
        return True

    def _report_remaining_services(self, step: Step) -> None:
        """Report the services that this node still owns."""
        status = daemon_call.fetch_daemon_status(self._paths.control_socket, daemon_call.LEAVING_S_MAX)
        if status is None or status.services is None:
            return
        me = next((node.name for node in status.nodes if node.local), None)
        here = [f"{service.name} ({service.state})" for service in status.services if service.owner == me]
        if here:
            step.note(f"still here: {', '.join(here)}")

    def _kill_daemon_and_services(self, daemon: ProcessHandle) -> None:
        self._did_anything = self._has_killed = True
        daemon.signal(signal.SIGKILL)
        if not daemon.has_exited(TERM_S_MAX):
            raise UnreachableError(
                f"standfastd, process {daemon.pid}, cannot be killed; it hangs in the kernel, reboot the "
                "machine",
                code="daemon-stays",
            )
        self._kill_services()

    def _kill_services(self) -> int:
        """Kill the processes that agents started, except this command's ancestors, and return their number."""
        self._spared = list_ancestor_service_pids(self._paths.prefix)
        return kill_services(self._paths.prefix, spared=self._spared)

    def _refuse_or_kill_leftovers(self) -> None:
        """Raise StandfastError if services may still be running after the daemon's exit. With --force, kill them instead."""
        if not self._options.force and (names := DlmFiles(self._paths.prefix).list_lockspaces()):
            raise StandfastError(
                f"the daemon has exited, and lockspaces are still in use here: {', '.join(names)}; start a new "
                "daemon (standfast node start) and stop it cleanly, or have this node fenced: standfast node stop --force",
                code="services-left",
            )
        left = self._list_remaining_services()
        if not left or self._has_killed or (self._in_maintenance and not self._options.force):
            return
        if not self._options.force:
            raise StandfastError(
                f"the daemon has exited, and these services may still run here: {', '.join(left)}; start a "
                "new daemon (standfast node start) and stop it cleanly, or kill them with: standfast node stop --force",
                code="services-left",
            )
        with self._steps.step("kill", "Killing remaining service processes") as step:
            step.result = f"{self._kill_services()} processes"
        self._did_anything = self._has_killed = True

    def _list_remaining_services(self) -> list[str]:
        store = TreeStore(self._paths.running_trees, self._boot_id)
        before = TreeStore(self._paths.legacy_running_trees, self._boot_id)
        return sorted(store.list_services().union(name for name, _ in before.load()))

    def _stop_units(self) -> None:
        """Stop the units that systemd would start again, such as a failed daemon or a corosync that awaits its link."""
        if self._manager is None:
            return
        running = find_corosync_process()
        units = [DEVICE_UNIT, DAEMON_UNIT, COROSYNC_UNIT]
        if running is not None:
            with running:
                if not is_generated_conf(CONF):
                    units = [DAEMON_UNIT]
        if self._manager.is_busy(*units):
            self._did_anything = True
            with self._steps.step("units", "Stopping systemd units"):
                self._manager.stop(*units)

    def _stop_corosync(self) -> None:
        running = find_corosync_process()
        if running is None:
            return
        with running, self._steps.step("corosync", "Stopping corosync") as step:
            if not is_generated_conf(CONF):
                step.result = f"skipped: {CONF} was not written by Standfast"
                return
            self._did_anything = True
            self._terminate_corosync(running, step)

    def _terminate_corosync(self, running: RunningCorosync, step: Step) -> None:
        try:
            running.terminate()
        except EngineError as failure:
            if not self._options.force:
                raise
            step.note(str(failure))
            running.kill()

    def _remove_runtime_files(self) -> None:
        """Remove the daemon's runtime files. Raises UnreachableError if a daemon has started in the meantime."""
        place = self._paths
        daemon = daemon_call.find_lock_holder(place.lock)
        if daemon is not None:
            with daemon:
                raise UnreachableError(
                    f"standfastd was restarted in the meantime, as process {daemon.pid}; try again",
                    code="daemon-stays",
                )
        if self._in_maintenance and not self._has_killed:
            return  # the next daemon continues from these files, and OCF agents keep their state among them
        for file in (place.lock, place.boot_marker, place.control_socket, place.manager_stopped):
            remove_file(file)
        for directory in (place.agents, place.output):
            shutil.rmtree(directory, ignore_errors=True)


def list_states_lost_at_full_stop(status: control.Status) -> list[str]:
    """Return the lines of the warning, or none if a quorate cluster remains without this node.

    The node that takes the quorum with it warns too, because an inquorate node reports no services.
    """
    if list_remaining_members(status) and not leaving_breaks_quorum(status):
        return []
    lines = ["  services are locked (clusvcadm -l)"] if status.locked else []
    for service in status.services or ():
        name = shlex.quote(service.name.removeprefix("service:"))
        if service.state_lifetime == control.UNTIL_FULL_STOP:
            verb, option = ("disable", "-d") if service.state == "disabled" else ("enable", "-e")
            lines.append(
                f"  {service.name} is {verb}d (clusvcadm {option}); permanent form: standfast service {verb} {name}"
            )
        if service.freeze_lifetime == control.UNTIL_FULL_STOP:
            lines.append(
                f"  {service.name} is frozen (clusvcadm -Z); permanent form: standfast service freeze {name}"
            )
    return ["warning: these decisions are forgotten once all nodes are down:", *lines] if lines else []


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
