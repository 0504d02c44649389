"""A night in which much goes wrong in a cluster on corosync, for whoever asks about it the next morning."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from msgspec import Struct
from tests.corosync.storm_lab import ADDRESS, storm_rig
from tests.corosync.storm_rig import SERVICE, Rig, now_ms
from tests.corosync.test_storm_of_agents import STUBBORN
from tests.support.waiting import eventually

from standfast.errors import StandfastError
from standfast.wire.ledger import HEARTBEAT_FILE
from standfast.wire.paths import paths_under

QUEUE = "queue"
WORDS = "the queue's index is damaged"  # what its agent says when it fails
DEATHS = 3  # of one process
CHECK_S = 2  # between two checks of the web server

_AGENT = STUBBORN.replace(
    "  exit 0\n", f'  if [ -e "/run/fail-$1" ]; then echo "{WORDS}" >&2; exit 1; fi\n  exit 0\n'
)
_WEB = f"""<ip address="{ADDRESS}" monitor_link="1"/>
<script name="http" file="/etc/init.d/httpd"><action name="status" interval="{CHECK_S}"/></script>"""


class Night(Struct, frozen=True, kw_only=True):
    """What happened, and to whom. `calm_s`, Unix time: the dead node had been fenced, and nothing else had happened yet."""

    rig: Rig
    since_ms: float
    sick: str  # got the web server from an operator, and lost it through a crash loop
    dead: str  # lost its power while it had the web server and its fence device did not answer; and later once more
    dark: str  # was left alone, without quorum
    hit: str  # its corosync was killed while it had the web server
    unable: str  # could not start the queue
    drained: str
    calm_s: float


@contextmanager
def night() -> Iterator[Night]:
    """Let it happen; the cluster is there as long as the block."""
    queue = f'<service name="{QUEUE}"><stubborn name="mule"/></service>'
    with storm_rig(3, service=_WEB, agent=_AGENT, more=queue) as rig:
        since_ms = now_ms()
        sick, third = rig.others(rig.owner())
        _change_configuration(rig, third)
        _ask(rig, third, "clusvcadm", "-r", SERVICE, "-m", sick)
        rig.answers(sick)
        for _ in range(DEATHS):
            rig.shell(sick, f"kill -KILL {rig.web_server(sick)}")
            rig.answers(since_ms=now_ms() + 100)  # the one that has just died may have sent its last answer
        dead = rig.owner()
        unable = _fail_to_start(rig)
        _lose_power(rig, dead)
        calm_s = time.time()
        _await_heartbeats_after(rig, int(calm_s) + 1)
        dark = rig.owner()
        _leave_alone(rig, dark)
        hit = rig.owner()
        _kill_corosync(rig, hit)
        drained = rig.others(rig.owner())[0]  # the web server stays where the last loss has brought it
        _drain(rig, drained)
        _fail_to_stop(rig)
        yield Night(
            rig=rig,
            since_ms=since_ms,
            sick=sick,
            dead=dead,
            dark=dark,
            hit=hit,
            unable=unable,
            drained=drained,
            calm_s=calm_s,
        )


def _ask(rig: Rig, on: str, *words: str) -> None:
    rig.node(on).run(words, timeout_s=60, check=True)


def _queue(rig: Rig, on: str, state: str) -> str | None:
    """Where the queue is in this state, "" for nowhere; None while it is not, as a node sees it."""
    status = rig.status(on)
    services = (status and status.services) or ()
    return next((s.owner or "" for s in services if s.name == f"service:{QUEUE}" and s.state == state), None)


def _queue_owner(rig: Rig) -> str:
    return eventually(lambda: _queue(rig, rig.names[0], "started"), what="the queue's start")


def _change_configuration(rig: Rig, on: str) -> None:
    """A wrong cluster.conf is refused, the next one is taken."""
    newer = 'sed \'s/config_version="1"/config_version="2"/'
    rig.shell(on, f"{newer}; s/<fencedevice /<fencedevcie /' /etc/cluster/cluster.conf >/run/wrong.conf")
    assert rig.node(on).run(["ccs_tool", "update", "/run/wrong.conf"], timeout_s=60).returncode != 0
    rig.shell(
        on, f'{newer}; s/post_join_delay="3"/post_join_delay="4"/\' /etc/cluster/cluster.conf >/run/new.conf'
    )
    _ask(rig, on, "ccs_tool", "update", "/run/new.conf")


def _fail_to_start(rig: Rig) -> str:
    """The queue's start fails on one node; it goes on elsewhere."""
    owner = _queue_owner(rig)
    unable = rig.others(owner)[0]
    rig.shell(unable, "touch /run/fail-start")
    rig.node(owner).run(["clusvcadm", "-r", QUEUE, "-m", unable], timeout_s=60)
    _queue_owner(rig)
    rig.shell(unable, "rm /run/fail-start")
    return unable


def _lose_power(rig: Rig, dead: str) -> None:
    """A node dies while nobody can switch it off."""
    power = rig.lab.place.power_socket
    unplugged = power.rename(power.with_name("unplugged.sock"))
    rig.lab.kill(dead)
    rig.logs(f"fence.failed subject={dead}")
    unplugged.rename(power)
    rig.power_on_after_fencing(dead)
    _wait_for_all(rig)


def _await_heartbeats_after(rig: Rig, time_s: int) -> None:
    """Wait until every node has recorded that it was alive then. A power loss casts doubt on the time after the record."""
    read = f"cat {paths_under('').ledger}/{HEARTBEAT_FILE}"

    def has_recorded(name: str) -> bool:
        with suppress(ValueError):  # the file is being written
            return json.loads(rig.shell(name, read))["at_ms"] > time_s * 1000
        return False

    for name in rig.names:
        eventually(partial(has_recorded, name), what=f"a heartbeat of {name}")


def _leave_alone(rig: Rig, dark: str) -> None:
    """All others lose their power at once, and have it back when the one that is left has noticed."""
    for name in rig.others(dark):
        rig.lab.kill(name)
    rig.logs(f"quorum.lost subject={dark}")
    for name in rig.others(dark):
        with suppress(StandfastError):  # when there is a quorum again, one that still boots is fenced
            rig.lab.power_on(name)
    _wait_for_all(rig)


def _kill_corosync(rig: Rig, hit: str) -> None:
    rig.begin().signal("/corosync -f", hit, "KILL")
    rig.logs(f"fence.done subject={hit}")
    _wait_for_all(rig)


def _wait_for_all(rig: Rig) -> None:
    rig.answers()
    for name in rig.names:
        eventually(partial(rig.takes_part, name), what=f"{name} to be back")


def _drain(rig: Rig, name: str) -> None:
    _ask(rig, name, "standfast", "node", "standby", name, "--yes")
    _ask(rig, name, "standfast", "node", "unstandby", name, "--yes")


def _fail_to_stop(rig: Rig) -> None:
    """The queue fails, and may still run."""
    owner = _queue_owner(rig)
    rig.shell(owner, "touch /run/fail-stop")
    rig.node(owner).run(["clusvcadm", "-r", QUEUE], timeout_s=60)
    eventually(lambda: _queue(rig, owner, "failed") is not None, what="the queue's failure")
