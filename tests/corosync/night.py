"""A night in which much goes wrong in a cluster on corosync, for whoever asks about it the next morning."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from msgspec import Struct
from tests.corosync.storm_lab import ADDRESS, storm_town
from tests.corosync.storm_town import SERVICE, Town, now_ms
from tests.corosync.test_storm_of_agents import STUBBORN
from tests.corosync.waiting import eventually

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

    town: Town
    since_ms: float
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
    with storm_town(3, service=_WEB, agent=_AGENT, more=queue) as town:
        since_ms = now_ms()
        dead, third = town.others(town.owner())
        _change_configuration(town, third)
        _ask(town, third, "clusvcadm", "-r", SERVICE, "-m", dead)
        town.answers(dead)
        for _ in range(DEATHS):
            town.shell(dead, f"kill -KILL {town.web_server(dead)}")
            town.answers(since_ms=now_ms() + 100)  # the one that has just died may have sent its last answer
        unable = _fail_to_start(town)
        _lose_power(town, dead)
        calm_s = time.time()
        _await_heartbeats_after(town, int(calm_s) + 1)
        dark = town.owner()
        _leave_alone(town, dark)
        hit = town.owner()
        _kill_corosync(town, hit)
        drained = town.others(town.owner())[0]  # the web server stays where the last loss has brought it
        _drain(town, drained)
        _fail_to_stop(town)
        yield Night(
            town=town,
            since_ms=since_ms,
            dead=dead,
            dark=dark,
            hit=hit,
            unable=unable,
            drained=drained,
            calm_s=calm_s,
        )


def _ask(town: Town, on: str, *words: str) -> None:
    town.node(on).run(words, timeout_s=60, check=True)


def _queue(town: Town, on: str, state: str) -> str | None:
    """Where the queue is in this state, "" for nowhere; None while it is not, as a node sees it."""
    status = town.status(on)
    services = (status and status.services) or ()
    return next((s.owner or "" for s in services if s.name == f"service:{QUEUE}" and s.state == state), None)


def _queue_owner(town: Town) -> str:
    return eventually(lambda: _queue(town, town.names[0], "started"), what="the queue's start")


def _change_configuration(town: Town, on: str) -> None:
    """A wrong cluster.conf is refused, the next one is taken."""
    newer = 'sed \'s/config_version="1"/config_version="2"/'
    town.shell(on, f"{newer}; s/<fencedevice /<fencedevcie /' /etc/cluster/cluster.conf >/run/wrong.conf")
    assert town.node(on).run(["ccs_tool", "update", "/run/wrong.conf"], timeout_s=60).returncode != 0
    town.shell(
        on, f'{newer}; s/post_join_delay="3"/post_join_delay="4"/\' /etc/cluster/cluster.conf >/run/new.conf'
    )
    _ask(town, on, "ccs_tool", "update", "/run/new.conf")


def _fail_to_start(town: Town) -> str:
    """The queue's start fails on one node; it goes on elsewhere."""
    owner = _queue_owner(town)
    unable = town.others(owner)[0]
    town.shell(unable, "touch /run/fail-start")
    town.node(owner).run(["clusvcadm", "-r", QUEUE, "-m", unable], timeout_s=60)
    _queue_owner(town)
    town.shell(unable, "rm /run/fail-start")
    return unable


def _lose_power(town: Town, dead: str) -> None:
    """A node dies while nobody can switch it off."""
    power = town.lab.place.power_socket
    unplugged = power.rename(power.with_name("unplugged.sock"))
    town.lab.kill(dead)
    town.logs(f"fence.failed subject={dead}")
    unplugged.rename(power)
    town.logs(f"fence.done subject={dead}")
    _wait_for_all(town)


def _await_heartbeats_after(town: Town, time_s: int) -> None:
    """Wait until every node has recorded that it was alive then. A power loss casts doubt on the time after the record."""
    read = f"cat {paths_under('').ledger}/{HEARTBEAT_FILE}"

    def has_recorded(name: str) -> bool:
        with suppress(ValueError):  # the file is being written
            return json.loads(town.shell(name, read))["at_ms"] > time_s * 1000
        return False

    for name in town.names:
        eventually(partial(has_recorded, name), what=f"a heartbeat of {name}")


def _leave_alone(town: Town, dark: str) -> None:
    """All others lose their power at once, and have it back when the one that is left has noticed."""
    for name in town.others(dark):
        town.lab.kill(name)
    town.logs(f"quorum.lost subject={dark}")
    for name in town.others(dark):
        with suppress(StandfastError):  # when there is a quorum again, one that still boots is fenced
            town.lab.power_on(name)
    _wait_for_all(town)


def _kill_corosync(town: Town, hit: str) -> None:
    town.begin().signal("/corosync -f", hit, "KILL")
    town.logs(f"fence.done subject={hit}")
    _wait_for_all(town)


def _wait_for_all(town: Town) -> None:
    town.answers()
    for name in town.names:
        eventually(partial(town.takes_part, name), what=f"{name} to be back")


def _drain(town: Town, name: str) -> None:
    _ask(town, name, "standfast", "drain", name)
    _ask(town, name, "standfast", "undrain", name)


def _fail_to_stop(town: Town) -> None:
    """The queue fails, and may still run."""
    owner = _queue_owner(town)
    town.shell(owner, "touch /run/fail-stop")
    town.node(owner).run(["clusvcadm", "-r", QUEUE], timeout_s=60)
    eventually(lambda: _queue(town, owner, "failed") is not None, what="the queue's failure")
