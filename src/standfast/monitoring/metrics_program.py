"""standfast metrics: a Prometheus exporter for the node and cluster that works even if the daemon is dead or hung."""

import asyncio
import ipaddress
import logging
import os
import socket
import sys
from collections.abc import Callable
from functools import partial

from standfast.command_line.declaration import Command, Invocation, Option
from standfast.command_line.dispatch import run_program
from standfast.errors import StandfastError
from standfast.monitoring.daemon_poll import now_ms, poll_daemon
from standfast.monitoring.history_metrics import WINDOWS_MS, HistoryStatistics, compute_history_statistics
from standfast.monitoring.metrics import render_node_metrics
from standfast.monitoring.page_server import HEAD_BYTES_MAX, PATH, PageServer
from standfast.monitoring.service import USAGE_STATUS, run_until_signal
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.operations.ledger_summary_cache import LedgerSummaryCache
from standfast.wire.control.monitoring import PORT
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast metrics"


logger = logging.getLogger(__name__)


def _parse_port(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= 5 and int(text) < 65536):
        raise ValueError("expected a number up to 65535, or 0 for any free port")
    return int(text)


def _validate_address(text: str) -> str:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        raise ValueError("expected a local IP address such as 10.1.4.201; set the port with --port") from None
    return text


@Command(
    PROGRAM,
    Option(
        "--listen <address>",
        "IP address to listen on; 0.0.0.0 or :: for all (default: 127.0.0.1)",
        convert=_validate_address,
        default="127.0.0.1",
    ),
    Option("--port <port>", f"Port to listen on (default: {PORT})", convert=_parse_port, default=PORT),
    Option("--print", "Print the metrics once and exit"),
    description=f"Serves the {PATH} endpoint without encryption or authentication. For the metrics, alert rules and Grafana "
    "dashboard, see docs/operate/monitoring.md. To run it permanently:\n\n    systemctl enable --now standfast-metrics",
    getopt=True,
    usage_status=USAGE_STATUS,
)
def main(args: Invocation) -> int:
    """Serve or print the metrics. Raises StandfastError."""
    prefix = args.environ.get(PREFIX_VARIABLE, "")
    ledger = LedgerSummaryCache(prefix, max(WINDOWS_MS.values()), compute_history_statistics)
    page = partial(_render_page, make_daemon_client(args.environ), ledger)
    if args.print:
        ledger.wait_for_summary(now_ms())
        args.out.write(page())
    else:
        run_until_signal(partial(_serve, _listen(args.listen, args.port), page), args.environ)
    return 0


def _render_page(ask: DaemonRequestSender, ledger: LedgerSummaryCache[HistoryStatistics]) -> str:
    look = poll_daemon(ask)
    return render_node_metrics(look, None if look.status is None else ledger.get_summary(now_ms()), now_ms())


def _listen(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    both = address == "::" and socket.has_dualstack_ipv6()
    try:
        return socket.create_server((address, port), family=family, dualstack_ipv6=both)
    except OSError as failure:
        reason = os.strerror(failure.errno) if failure.errno and failure.errno > 0 else str(failure)
        raise StandfastError(
            f"{address}, port {port}: cannot listen: {reason}; choose another --listen or --port",
            code="metrics-listen",
        ) from failure


async def _serve(listener: socket.socket, page: Callable[[], str], ready: Callable[[], None]) -> None:
    pages = PageServer(page)
    server = await asyncio.start_server(pages.serve_connection, sock=listener, limit=HEAD_BYTES_MAX)
    address, port = listener.getsockname()[:2]
    logger.info("metrics.listening", extra={"address": address, "port": port})
    ready()
    try:
        await pages.run()
    finally:
        server.close()


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
