"""Generates the table of what the cluster does by itself. Its times come from the constants that the code uses."""

from collections.abc import Iterator

from tests.manual import timers
from tests.manual.pages import ROOT
from tests.manual.timers import build_default_cluster, compute_detection_s

from standfast.agents import program_stop
from standfast.agents.network import ip
from standfast.agents.postgresql import liveness as postgresql
from standfast.agents.postgresql import progress, standby
from standfast.agents.storage import hung_disk
from standfast.cluster.fencing.fence_race import HEAD_START_MS
from standfast.cluster.services import stop_retries
from standfast.cluster.state import GRACE_MS
from standfast.cluster.store.fencing_limit import RECOVERED_AFTER_S
from standfast.conf.corosync.timers import WITHDRAWAL_CHECKS
from standfast.conf.fencing import self_fencing
from standfast.conf.policy_model import NodeCheck
from standfast.devtools.manual.markdown import fill_regions, format_code_list, format_table
from standfast.engine import quorum_flag
from standfast.engine.corosync.corosync_liveness import BEATS_PER_TOKEN, STUCK_TOKENS
from standfast.engine.corosync.heartbeats import TURNS_MISSED_MAX
from standfast.fencing.link_loss import LATE_WITHDRAWAL_PERCENT, WITHDRAWAL_PERCENT
from standfast.fencing.power_probe import SILENT_PINGS
from standfast.linux import watchdog
from standfast.linux.disk_space import HUNG_S
from standfast.node.daemon import address_lifetime_subsystem as lifetimes
from standfast.node.daemon.liveness import GRACE_TIMEOUTS
from standfast.node.daemon.storage.dlm_subsystem import WITHDRAWAL_S_MAX
from standfast.node.fencing.device_checks import POWER_DOWN_S
from standfast.node.fencing.watcher import FALLBACK_DELAY_MS
from standfast.node.services import accept_queue, agent_delays, replica_driver, restart_backoff
from standfast.resources import agent_call, declaration, endpoint
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.services.state import probation
from standfast.services.state.recovery import RETRY_START_MS

Row = tuple[str, str, str, str]
"""An event, the action, its delay, and the names of its settings separated by spaces."""


def fill_automatic_actions(page: str) -> str:
    """Return the page with its tables up to date."""
    rows = (*_list_restarts(), *_list_moves(), *_list_withdrawals(), *_list_fencings())
    table = format_table(
        ("Event", "Action", "After", "Setting"),
        ((*cells, format_code_list(settings.split())) for *cells, settings in rows),
    )
    return fill_regions(
        page,
        {
            "automatic-actions": lambda: (table,),
            "detection-times": timers.render_detection_times,
            "watchdog-times": timers.render_watchdog_times,
        },
    )


def _list_restarts() -> Iterator[Row]:
    yield (
        "A process exits, a unit stops, or a monitor fails",
        "restart the service",
        f"at once; {restart_backoff.FIRST_S:g} to {restart_backoff.PAUSE_S_MAX:g} s if it recurs",
        "recovery __max_failures",
    )
    yield (
        "A server hangs or is suspended, or another monitor does not return",
        "restart the service",
        (
            f"{declaration.HANG_S} s, checked every {declaration.RESPONSE_INTERVAL_S} s; other monitors "
            f"{2 * agent_call.STATUS_S_MAX} s; reported after {agent_delays.ANSWER_S_MAX} s"
        ),
        "monitor.timeout monitor.interval",
    )
    yield (
        "A process, unit or container accepts no connections",
        "restart the service",
        f"{declaration.HANG_S} s; reported after {accept_queue.REPORT_S} s",
        "monitor.timeout",
    )
    yield (
        "A file system is unreadable, or has become read-only",
        "restart the service",
        (
            f"up to {_get_longest_interval_s('fs')} s; `netfs` {_get_longest_interval_s('netfs')} s; "
            f"`clusterfs` {_get_longest_interval_s('clusterfs')} s"
        ),
        "monitor.20.interval",
    )
    yield (
        "An endpoint stops answering",
        "restart the service",
        f"about {endpoint.STALL_S_MAX} s; a start has {endpoint.STARTUP_WAIT_S} s for the first answer",
        "recover recover_after startup_wait",
    )
    yield "A required service stops or fails", "stop its dependents", "at once", ""
    yield "A node boots, or a service is added", "stop what the cluster has not started", "at once", ""
    yield (
        "A process does not exit during a stop",
        "kill it, except a Redis cache",
        f"up to {agent_call.RUN_S_MAX} s; {program_stop.FAILED_S:g} s for a server that does not respond",
        "shutdown_wait kill",
    )
    yield (
        "A stop fails",
        "retry it",
        f"{stop_retries.STOP_RETRY_MS / 1000:g} s, doubling up to {stop_retries.STOP_RETRY_MS_MAX / 1000:g} s",
        "on_fail",
    )
    yield (
        "A PostgreSQL primary does not respond or write",
        "replace the primary",
        (
            f"{progress.DEFAULT_TIMEOUT_S} s; {postgresql.SHUTDOWN_S_MAX:g} s in a shutdown; "
            f"{postgresql.STALL_S_MAX:g} s in a crash recovery"
        ),
        "stall_timeout",
    )
    yield (
        "A PostgreSQL secondary is disconnected, stalls, or cannot recover",
        "drop, restart or seed it",
        f"{replica_driver.STANDBY_TIMEOUT_S:g}, {progress.DEFAULT_TIMEOUT_S} or {standby.STUCK_S:g} s",
        "stall_timeout",
    )


def _list_moves() -> Iterator[Row]:
    yield (
        "The interface of a virtual IP loses its link",
        "move the service",
        f"{ip.LINK_LOSS_S:g} s",
        "monitor_link",
    )
    yield (
        "A start fails, or a service keeps crashing",
        "move the service",
        (
            f"at once; {probation.CRASH_LOOP_MS / 1000:g} s for a crash loop; "
            f"every {RETRY_START_MS / 1000:g} s if no node can start it"
        ),
        "max_restarts recovery",
    )
    yield (
        "An endpoint answers only locally, or a restart has not helped",
        "move the service",
        "as for the restart",
        "recover recover_after",
    )
    yield "A load balancer reaches no real server", "move it once", "its next monitor", ""
    yield "A preferred node returns, or a ban ends", "move the service", "at once", "failback_delay"
    check = NodeCheck(attribute="", kind="", target="")
    yield (
        "A health check of a service fails (opt-in)",
        "move the service",
        f"{check.damping_s} s",
        "damping fall",
    )
    yield (
        "A colocated service cannot start, or a service needs another's place",
        "move the other service",
        "at once",
        "priority",
    )
    yield "Another node fails during a rollout", "end the rollout's standby", "at once", ""


def _list_withdrawals() -> Iterator[Row]:
    action = "stop the node's services"
    yield "A node loses quorum", action, f"at once; {quorum_flag.DOUBT_S:g} s if no node has left", ""
    yield (
        "A node reaches only some members",
        action,
        f"{WITHDRAWAL_CHECKS} checks, a token timeout apart",
        "token",
    )
    loss = f"{WITHDRAWAL_PERCENT}% of its probes (later {LATE_WITHDRAWAL_PERCENT}%)"
    yield (
        f"A node with a lease stalls the cluster, and loses {loss}",
        action,
        "corosync's detection time at most, from its last lease",
        "token",
    )
    yield (
        "corosync does not answer, or the daemon blocks its peers",
        action,
        f"{1 + 1 / BEATS_PER_TOKEN:g} or {STUCK_TOKENS} token timeouts",
        "token",
    )
    yield "A lost node returns without a restart", action, "at once", ""
    yield "A node has stale DLM locks, or `dlm_controld` has exited", action, "at once", ""
    yield (
        "The daemon hangs, or has died and is not restarted",
        "remove its virtual IPs with `requires=quorum`",
        f"{lifetimes.LIFETIME_S_MIN} s, or the stall tolerance plus {lifetimes.STALL_MARGIN_S} s if that is longer",
        "stall_tolerance",
    )
    unit = (ROOT / "systemd/standfastd.service").read_text()
    watchdog_s = int(unit.partition("\nWatchdogSec=")[2].split()[0])
    delay = f"{watchdog_s} s, or the stall tolerance plus {watchdog_s // 2} s if that is longer"
    yield "The daemon does not report to systemd", "restart the daemon", delay, "WatchdogSec"


def _list_fencings() -> Iterator[Row]:
    fence, reset = "fence the node", "reset the node"
    pair, trio = build_default_cluster(2), build_default_cluster(3)
    yield (
        "corosync loses a node",
        fence,
        f"{compute_detection_s(pair):.1f} s with two nodes; {compute_detection_s(trio):.1f} s with three",
        "stall_tolerance post_fail_delay",
    )
    yield (
        "A daemon sends no heartbeat",
        fence,
        f"{(TURNS_MISSED_MAX + 1) / BEATS_PER_TOKEN:g} token timeouts",
        "token",
    )
    yield (
        "The preferred one of two nodes is lost, and not reported as off",
        fence,
        f"{HEAD_START_MS / 1000:g} s more",
        "delay",
    )
    yield "A daemon has exited", fence, f"{GRACE_MS / 1000:g} s", ""
    yield (
        "A node is absent when the cluster starts",
        fence,
        f"{trio.fence_daemon.post_join_delay_s} s; {pair.fence_daemon.post_join_delay_s} s with two nodes",
        "post_join_delay",
    )
    yield (
        "A node is silent, and its device reports it as off (drilled physical servers)",
        fence,
        f"{SILENT_PINGS:g} ping intervals",
        "power_probe",
    )
    yield (
        "A disk hangs, or a killed process does not exit, and that blocks a failover",
        fence,
        (
            f"{hung_disk.MONITOR_ANSWER_S_MAX:g} s for the monitor ({2 * agent_call.STATUS_S_MAX} s on "
            f"multipath, iSCSI, NVMe or DRBD), and {hung_disk.ANSWER_S_MAX:g} s for each stop; "
            f"{program_stop.KILL_S_MAX:g} s after SIGKILL"
        ),
        "hardrecovery kill monitor.timeout",
    )
    yield (
        "A stop or a monitor fails (opt-in, except for the stop of a primary)",
        fence,
        (
            f"at once; {agent_delays.STOP_DELAY_S_MAX} s if the stop cannot run; "
            f"not again until the service has run for {RECOVERED_AFTER_S} s"
        ),
        "hardrecovery on_fail",
    )
    yield (
        "A failed or full system disk blocks replicated writes",
        fence,
        f"at once; at least {HUNG_S} s if it hangs",
        "stall_timeout",
    )
    yield "A GFS2 withdrawal hangs", fence, f"{WITHDRAWAL_S_MAX:g} s", ""
    yield "The link of a `drbd` resource fails", "fence the peer", "at once", ""
    yield "An unmount fails (opt-in)", reset, "at once", "self_fence"
    yield (
        "The daemon hangs, or services run without quorum (opt-in)",
        reset,
        f"{watchdog.TIMEOUT_S} or {watchdog.TIMEOUT_S * (GRACE_TIMEOUTS + 1)} s",
        watchdog.WATCHDOG_VARIABLE,
    )
    yield (
        "A node is fenced by disk, or loses its lease (opt-in)",
        reset,
        f"a watchdog timeout of {self_fencing.WATCHDOG_S_MIN} s, once the lease has expired",
        "watchdog_timeout lease_margin",
    )
    yield (
        "A node has been sent a message on its fence disks (opt-in)",
        "count it as fenced",
        f"{timers.compute_disk_fencing_s()} s",
        "watchdog_timeout",
    )
    yield (
        "A watchdog has expired without a reset (opt-in)",
        f"{reset} through SysRq",
        f"{FALLBACK_DELAY_MS / 1000:g} s",
        "",
    )
    yield (
        "A fence device reports a running node as off",
        "distrust the device",
        f"two answers, {POWER_DOWN_S:g} s apart",
        "",
    )


def _get_longest_interval_s(agent: str) -> int:
    return max(action.interval_s for action in BUILTIN_AGENTS[agent].actions)
