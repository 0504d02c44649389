"""A rollout on the screen: what has happened, line by line, until it is over or has stopped."""

import shlex
import time
from collections.abc import Callable
from typing import TextIO

from msgspec.structs import replace

from standfast.cli.rollout.cluster import Cluster
from standfast.cli.services.clustat_text import printable
from standfast.errors import StandfastError, UnreachableError
from standfast.wire.rollout import Tour, TourOrder, TourPhase

PAUSE_S = 0.3  # between two looks


def render_order(order: TourOrder) -> str:
    """Return what is done, and where."""
    deeds = (shlex.join(order.command), order.unit, "a reboot" if order.reboot else "")
    by = f", asked for by {order.operator}" if order.operator else ""
    return printable(f"{', then '.join(filter(None, deeds))}: on {', then '.join(order.nodes)}{by}") + "\n"


def render_end(tour: Tour) -> str:
    """Return how it has ended, and what to do; "" while it goes on."""
    nodes = tour.order.nodes
    if tour.phase is TourPhase.DONE:
        return f"The rollout is done: {', '.join(nodes)}.\n"
    if tour.goes_on:
        return ""
    done, left = nodes[: tour.finished], nodes[tour.finished + 1 :]
    lines = [f"The rollout {'was cancelled' if tour.is_cancelled else 'has stopped'} at {tour.node}."]
    lines[0] += f" Done: {', '.join(done)}." if done else ""
    lines[0] += f" Not touched: {', '.join(left)}." if left else ""
    if not tour.is_cancelled:
        lines.append(
            "When that is mended: standfast rollout --continue; to give up: standfast rollout --cancel"
        )
    elif tour.phase not in {TourPhase.WAITING, TourPhase.REFILLING}:
        lines.append(f"{tour.node} stays without services until: standfast undrain {tour.node}")
    return "".join(f"{line}\n" for line in lines)


def follow(
    cluster: Cluster, tour: Tour, out: TextIO, *, until: Callable[[Tour], bool], told: int = 0
) -> Tour:
    """Print its lines after the first `told`, and return it when it goes on no more. Raises StandfastError."""
    while True:
        out.writelines(
            f"{line.node}{'|' if line.is_output else ':'} {printable(line.text)}\n"
            for line in tour.lines[max(0, len(tour.lines) - (tour.told - told)) :]
        )
        out.flush()
        told = tour.told
        if not tour.goes_on or until(tour):
            return tour
        time.sleep(PAUSE_S)
        tour = _look(cluster, tour, out)


def _look(cluster: Cluster, last: Tour, out: TextIO) -> Tour:
    """This node's daemon may be away for a while: it has its turn, too."""
    began_s, is_said = time.monotonic(), False
    while True:
        try:
            tour = cluster.tour().tour
        except UnreachableError:
            away_s = time.monotonic() - began_s
            if away_s > last.order.limit_s:
                raise
            if away_s > 5 and not is_said:
                out.write(
                    'This node does not hear the cluster now; "standfast rollout" on another one shows more.\n'
                )
                out.flush()
                is_said = True
            time.sleep(PAUSE_S)
            continue
        if tour is not None and tour.follows == last.order.id:
            return replace(last, phase=TourPhase.DONE)
        if tour is None or tour.order.id != last.order.id:
            text = f"the cluster knows nothing of this rollout any more; it was at {last.node}; see: standfast history"
            raise StandfastError(text, code="rollout-gone")
        return tour
