"""standfast alerts: sends email and webhook notifications from a node, without a console or Prometheus."""

import asyncio
import os
import socket
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TextIO

from msgspec.structs import replace

from standfast.alerting.alert_settings import AlertSettings, read_settings
from standfast.alerting.events import Occurrence
from standfast.alerting.mail_message import build_email
from standfast.alerting.webhook_formats import make_test_notification
from standfast.command_line.declaration import Command, Invocation, Option
from standfast.command_line.dispatch import run_program
from standfast.conf.messaging import PORT_DEFAULT
from standfast.disclosure.public_events import make_event_public
from standfast.errors import ConfError
from standfast.linux.process_table import read_start_time
from standfast.linux.tcp_ports import CONNECT_S_MAX
from standfast.monitoring.alert_dispatcher import AlertDispatcher, call_webhook, load_alert_state, send_mail
from standfast.monitoring.daemon_poll import PollResult, now_ms, poll_daemon
from standfast.monitoring.node_notifications import EVENTS_BACK_MS, list_occurrences
from standfast.monitoring.service import USAGE_STATUS, run_until_signal
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.operations.ledger_summary_cache import LedgerSummaryCache
from standfast.operations.status_incidents import IncidentReader
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.ledger import LedgerLine
from standfast.wire.management.ricci import Daemon
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "standfast alerts"
BOOT_GRACE_S = 180.0  # for a node to join after a boot, which includes the wait for its network
_SETTINGS = Option(
    "--settings <file>", "Recipients and webhooks (default: /etc/cluster/alerts.toml)", convert=Path
)


@Command(
    "standfast alert test",
    _SETTINGS,
    exit_status=f"0 if every notification was sent, 1 if one was not, {USAGE_STATUS} if the settings are invalid.",
)
@Command(
    PROGRAM,
    Option("--test", "Send a test notification to all recipients and webhooks, print the results and exit"),
    _SETTINGS,
    Option(
        "--data <directory>", "Queue of undelivered alerts (default: /var/lib/standfast/alerts)", convert=Path
    ),
    description="Reports persistent problems, fencing and outages. For the settings, see docs/operate/monitoring.md. "
    "Enable it on every node:\n\n    systemctl enable --now standfast-alerts",
    getopt=True,
    usage_status=USAGE_STATUS,
)
def main(args: Invocation) -> int:
    """Send alerts until a signal arrives, or send a test."""
    prefix, hostname = args.environ.get(PREFIX_VARIABLE, ""), find_node_name(args.environ)
    paths = paths_under(prefix)
    try:
        settings = read_settings(args.settings or Path(paths.cluster_conf).with_name("alerts.toml"))
        if args.subcommand == "test" or args.test:
            return asyncio.run(_send_test_alerts(settings, hostname, args.out))
        path = _create_queue_directory(args.data or Path(paths.state_dir, "alerts")) / "memory.json"
    except ConfError as failure:
        args.print_error(failure)
        return USAGE_STATUS
    saved = load_alert_state(path, hostname)
    peers = [(name, PORT_DEFAULT) for name in saved.known.peers]
    poller = NodePoller(make_daemon_client(args.environ), prefix, peers, _read_init_start_s() + BOOT_GRACE_S)
    run_until_signal(AlertDispatcher(settings, path, saved, poller.poll).run, args.environ)
    return 0


class NodePoller:
    """Reads the status and the event log, and finds out whether the daemon is absent for a good reason."""

    def __init__(
        self, ask: DaemonRequestSender, prefix: str, peers: Sequence[tuple[str, int]], booting_until_s: float
    ) -> None:
        """`peers` are the daemons whose nodes send alerts. `booting_until_s` is on CLOCK_BOOTTIME."""
        self._ask = ask
        self._peers = peers
        self._planned_stop = paths_under(prefix).planned_stop
        self._ledger = LedgerSummaryCache(prefix, EVENTS_BACK_MS, _list_public_occurrences)
        self._incidents = IncidentReader(prefix)
        self._booting_until_s = booting_until_s

    def poll(self) -> tuple[PollResult, Sequence[Occurrence]]:
        """Return the result of one poll, and the recent occurrences. It may block."""
        look = poll_daemon(self._ask, sends_alerts=True)
        if look.status is not None and look.status.services is not None:
            self._booting_until_s, self._peers = 0.0, ()
        is_planned = look.daemon is Daemon.DOWN and os.access(self._planned_stop, os.F_OK)
        is_booting = time.clock_gettime(time.CLOCK_BOOTTIME) < self._booting_until_s
        if look.daemon is Daemon.DOWN and not (is_booting or is_planned):
            # The daemon has not joined since the boot. A running peer reports that, and knows if services are affected.
            is_booting = any(map(_accepts_connections, self._peers))
        look = replace(
            look,
            status=look.status and self._incidents.add_details(look.status),
            is_planned=is_planned,
            is_booting=is_booting,
        )
        return look, self._ledger.get_summary(now_ms()) or ()


def _list_public_occurrences(lines: Sequence[LedgerLine], since_ms: int) -> tuple[Occurrence, ...]:
    return list_occurrences([make_event_public(line) for line in lines], since_ms)


def _accepts_connections(address: tuple[str, int]) -> bool:
    """Return False in any doubt, as for a cluster on another port: a second alert is better than none."""
    try:
        socket.create_connection(address, CONNECT_S_MAX).close()
    except OSError, ValueError:
        return False
    return True


def _read_init_start_s() -> float:
    """Return when process 1 started, on CLOCK_BOOTTIME. In a container, that is long after the kernel did."""
    try:
        return int(read_start_time(1) or 0) / os.sysconf("SC_CLK_TCK")
    except OSError:  # /proc is mounted with hidepid
        return 0.0


def _create_queue_directory(path: Path) -> Path:
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as failure:
        raise ConfError(
            f"{path}: cannot create the alert queue: {failure.strerror}; choose another directory with "
            "--data",
            code="alerts-data",
        ) from failure
    return path


async def _send_test_alerts(settings: AlertSettings, hostname: str, out: TextIO) -> int:
    text = f"This is a test of Standfast's alerts, from {hostname}."
    faults = {}
    if settings.mail is not None:
        mail = build_email(settings.mail, f"Standfast: test email from {hostname}", f"{text}\n")
        faults["mail"] = (await send_mail(settings.mail, mail)).fault
    for number, hook in enumerate(settings.hook, 1):
        faults[f"hook {number}"] = await call_webhook(
            hook, [make_test_notification(text, now_ms())], hostname
        )
    out.writelines(f"{name}: {f'failed: {fault}' if fault else 'sent'}\n" for name, fault in faults.items())
    return 1 if any(faults.values()) else 0


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
