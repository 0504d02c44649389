"""What the nodes of a cluster must agree on, what may be in their logs, and what may be left on them after a situation."""

import re
from collections.abc import Iterator, Sequence

from msgspec import Struct

from standfast.wire.control.protocol import Status

TROUBLE = re.compile(
    r"(WARNING|ERROR|CRITICAL) \w"  # the daemon's log
    r"|standfastd: |Traceback"  # what it says when it ends
    r"|\d (warning|error|crit|alert|emerg) +\["  # corosync's log
    r"|lab: .* (was killed by signal|exited with status [^0])"
)
UNKNOWN_ENTRY = re.compile(r'ERROR log\.unreadable sender=\d+ reason="Invalid value')
ORDINARY = (
    "memory.not-spared",  # the lab's machines may not: theirs is a user namespace
    "RLIMIT_MEMLOCK",
    "[WD    ]",  # corosync's own watchdog, which is not used
    "has no active links",  # said by corosync of every node until it hears it
    "Corosync main process was not scheduled",  # this machine is busy with something else
    "daemon.woke",  # the same
    "fence_daemon/@post_join_delay",  # these tests are in a hurry
    "has no link",  # a machine whose power goes may notice that its wire is dead
    "the status check of stubborn",  # the tests' agent of that name reports success on every node
)
"""Words of the lines of trouble that need no explanation."""


class View(Struct, frozen=True, kw_only=True):
    """What all members must see alike."""

    view_id: int
    config_version: int
    nodes: tuple[tuple[str, bool, bool, bool], ...]
    services: tuple[tuple[str, str, str | None], ...]
    is_working: bool  # quorate, synced, and nobody is waited for

    @property
    def members(self) -> tuple[str, ...]:
        """The nodes whose machines are there and whose daemons take part."""
        return tuple(
            sorted(name for name, online, manager, victim in self.nodes if online and manager and not victim)
        )


def view_of(status: Status | None) -> View | None:
    if status is None:
        return None
    return View(
        view_id=status.view_id,
        config_version=status.config_version,
        nodes=tuple((n.name, n.online, n.manager, n.victim) for n in status.nodes),
        services=tuple((s.name, s.state, s.owner) for s in status.services or ()),
        is_working=status.quorate and status.synced and not status.fencing,
    )


def lost(*names: str) -> tuple[str, ...]:
    """What the others say of nodes that do not answer."""
    return tuple(f"{event} subject={name}" for name in names for event in ("member.lost", "fence.victim"))


def list_trouble(log: str) -> Iterator[str]:
    """Yield the lines that report trouble.

    An entry that is in flight when an earlier release joins reaches it in the new view, and no sender can prevent
    that. All members discard such an entry, so it is trouble only for a daemon that already has the state.
    """
    joining = set()
    for line in log.splitlines():
        node = tuple(line.split()[1:2])
        if " INFO daemon.started " in line:
            joining.add(node)
        elif " INFO node.synced " in line:
            joining.discard(node)
        if TROUBLE.search(line) and not (node in joining and UNKNOWN_ENTRY.search(line)):
            yield line


def check_log(log: str, explained: Sequence[str], possible: Sequence[str]) -> None:
    """Fail where a line of trouble is not explained, or an explained one is missing."""
    trouble = list(list_trouble(log))
    expected = (*explained, *possible)
    # Who is lost to the others, and lives, has no quorum.
    alone = (words.replace("member.lost", "quorum.lost") for words in expected if "member.lost" in words)
    known = (*ORDINARY, *expected, *alone)
    odd = [line for line in trouble if not any(words in line for words in known)]
    assert odd == [], "\n".join(["not explained:", *odd])
    missing = [words for words in explained if not any(words in line for line in trouble)]
    assert missing == [], f"missing in the log: {missing}"


def kinds_of(processes: Sequence[tuple[int, int, str]]) -> list[str]:
    """What the processes of a machine (number, parent, command line) are, sorted; a stranger is its command line."""
    daemons = [pid for pid, _, text in processes if "standfast.node.daemon" in text]
    return sorted(_kind_of(pid, parent, text, daemons) for pid, parent, text in processes)


def _kind_of(pid: int, parent: int, text: str, daemons: Sequence[int]) -> str:
    if "standfast.lab.machine_init" in text:
        return "machine" if pid == 1 else "web server"
    if pid in daemons:
        return "daemon"
    if "standfast.agents.fork_server" in text and parent in daemons:
        return "agents' server"
    return "corosync" if "/corosync -f" in text else text
