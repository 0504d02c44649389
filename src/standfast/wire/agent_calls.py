"""The protocol between the daemon and the fork server that runs its agents.

The daemon makes a connected pair of Unix sockets of type SOCK_SEQPACKET, starts `python -m standfast.agents.fork_server`
with one end as standard input (descriptor 0), and keeps the other. One packet is one record: a JSON object whose `type`
names the record, at most PACKET_BYTES_MAX bytes, no newline, no other framing.

- Daemon to server: `RunAgent` carries exactly three descriptors in one SCM_RIGHTS message, in this order: the agent's
  standard input, output and error. Python: `socket.send_fds(sock, [encode_request(run)], [stdin, stdout, stderr])`. The
  daemon may close its copies as soon as the packet is sent. `SignalAgent` and `PreloadAgents` carry none, and get no
  answer. The server's arguments are the names of its first `PreloadAgents`.
- Server to daemon: for each `RunAgent`, in this order, either `AgentRunRefused` alone, or `AgentStarted` and later
  `AgentExited`. Answers
  to different runs interleave. `AgentExited` follows the exit of the agent itself; what the agent left running does
  not delay it
  and may still hold the descriptors, so the daemon must not wait for the end of the output.
- The daemon closes its end: the server ends and leaves running agents alone.
- The server ends by itself only when it cannot read a packet: the daemon reads b"". Running agents go on; a pidfd tells
  the daemon when they end, but not how.

The agent runs as leader of its own session and process group: `Started.pid` is the group's id, too. It has the given
environment and nothing else, `/` as its directory, umask 022, default signals (SIGPIPE stays ignored), and the three
descriptors only. A node whose files lie below a prefix gives it as STANDFAST_PREFIX: `ip` and `script` keep files there.
"""

import errno

from msgspec import Struct, json

from standfast.decoding import from_json

# The fork server runs these.
SERVED_FENCE_AGENTS = ("fence_disk", "fence_lab", "fence_manual", "fence_watchdog")
LOOK_AROUND = "look_around"  # not an agent: checks whether clients can reach this node
READINESS_CHECKER = "readiness_checker"  # not an agent either; see wire/readiness.py
CONTAINER_AGENT = "service"  # a no-op, for which the daemon starts no process
SHORT = 75  # exit status of built-in agents after a transient resource shortage; a retry may succeed
ADDRESS_IN_USE = (
    76  # exit status of a start that has added no address, because another machine answers for it
)
CONFLICT_VARIABLE = "STANDFAST_REPORT_CONFLICT"  # set to 1 by a caller that understands ADDRESS_IN_USE
RELEASED_VARIABLE = "STANDFAST_ADDRESS_RELEASED"  # set to 1 if its last holder has removed or forfeited it
SILENT_VARIABLE = "STANDFAST_NO_ANNOUNCEMENT"  # set to 1 if another node may have taken the address over
NO_ROOM = frozenset((errno.ENOSPC, errno.EDQUOT, errno.EFBIG))
LINK_BYTES_MAX = 59
"""Longest symbolic link target that needs no disk block, and so can be written when /run is full.

tmpfs stores 127 bytes inline (SHORT_SYMLINK_LEN in Linux 6.6, mm/shmem.c), ext4 59 (i_data).
"""
SHORTAGES = frozenset((errno.EAGAIN, errno.EMFILE, errno.ENFILE, errno.ENOMEM))  # transient errors
WARNING = "warning: "  # prefix of agent output that is shown even if the operation succeeds
WAITING = "waiting for "  # prefix of agent output that is shown while the agent still runs
FULL_DISK = "servers that write there cannot go on"  # the daemon recognizes this line of agent output
BLOCKED = "only a reset of this node can end this stop"
"""The line of a built-in agent whose stop fails because storage hangs, or because a process survives SIGKILL."""
STOP_PROCESSING = 99  # exit status with which an event script skips the remaining scripts
PACKET_BYTES_MAX = 64 * 1024  # longest record; an environment must fit
ADDRESSES_VARIABLE = "STANDFAST_ADDRESSES"  # the service's IP addresses, separated by spaces
DEADLINE_VARIABLE = "STANDFAST_DEADLINE"  # when the agent is killed, in monotonic seconds
NODE_VARIABLE = "STANDFAST_OWN_NODE"  # for a pointer, job or file system: this node's name in cluster.conf
JOB_VARIABLE = "STANDFAST_JOB"  # for a cron resource that a daemon runs: its key in the durable store
MEMBERS_VARIABLE = "STANDFAST_MEMBERS"  # for a pointer: the members' names, separated by spaces
MAY_REPAIR_VARIABLE = "STANDFAST_MAY_REPAIR"  # for a pointer: "1" if the call has the permission of a start
PRECAUTION_VARIABLE = "STANDFAST_PRECAUTION"
"""Set to 1 for the stop of a resource that the cluster has not started, or tried to start, on this node."""
SPARED_VARIABLE = "STANDFAST_PROGRAM_LEFT"
"""Set to 1 for the stop of a file system if an earlier stop of its service has left a program running."""
MAY_HANG_VARIABLE = "STANDFAST_MAY_HANG"  # set to 1 for the stop of a program that has ceased to answer
START_DEPTH_VARIABLE = "STANDFAST_START_DEPTH"
"""For the start of a resource with a disabled monitor: the depth of its deepest enabled one, or -1."""
TARGET_VARIABLE = "STANDFAST_TARGET"  # gives a resource agent the node to migrate to
UNIT_UP = frozenset(("active", "reloading", "refreshing"))  # states of a running systemd unit
CHECKS = frozenset(("status", "monitor", "can-spare"))  # operations that change nothing
DESCRIPTORS = 3  # of a RunAgent: standard input, output, error
RUNS_MAX = 512  # concurrent agents; further requests are refused


def normalize_unit_name(text: str) -> str:
    """Return the full name of a systemd unit, of which `.service` may be left out."""
    text = text.strip()
    return text if "." in text else f"{text}.service"


class RunAgent(Struct, frozen=True, kw_only=True, tag=True):
    """Request to run a built-in agent. The daemon chooses `id`, which must be unique among unfinished runs.

    `operation` is a resource agent's only argument. For a fence agent it is "", which makes it read
    `key=value` lines from standard input, or an action that needs no options, such as metadata.

    `pid_file`, if set, is an absolute path through which a restarted daemon finds running agents. The process
    writes a line `PID START` there before the agent runs (START is field 22 of /proc/PID/stat, and guards
    against PID reuse). The server removes the file when the agent exits. On a full disk it is a symbolic link
    with that text as its target (see LINK_BYTES_MAX).
    """

    id: int
    agent: str
    operation: str
    environment: tuple[tuple[str, str], ...] = ()
    pid_file: str = ""


class SignalAgent(Struct, frozen=True, tag=True):
    """Send a signal to the process group of a run; nothing happens when its agent has ended.

    Safer than killpg in the daemon: the server knows which pids it has not reaped yet.
    """

    id: int
    signal: int


class PreloadAgents(Struct, frozen=True, tag=True):
    """Load the code of these agents when idle, so that their first run reads no file. Unknown names are ignored."""

    agents: tuple[str, ...]


Request = RunAgent | SignalAgent | PreloadAgents


class AgentStarted(Struct, frozen=True, tag="Started"):
    """The agent of run `id` runs as process `pid`."""

    id: int
    pid: int


class AgentExited(Struct, frozen=True, kw_only=True, tag="Exited"):
    """The agent of run `id` ended: with exit code `status`, or by `signal`; the other one is None."""

    id: int
    status: int | None = None
    signal: int | None = None


class AgentRunRefused(Struct, frozen=True, tag="Refused"):
    """Run `id` did not start. `text` gives the cause and remedy; `is_short` marks a transient failure."""

    id: int
    text: str
    is_short: bool = False


Answer = AgentStarted | AgentExited | AgentRunRefused

_requests: json.Decoder[Request] = json.Decoder(Request)
_answers: json.Decoder[Answer] = json.Decoder(Answer)


def encode_request(request: Request) -> bytes:
    """Return the packet for a request; more than PACKET_BYTES_MAX bytes will be refused."""
    return json.encode(request)


def encode_answer(answer: Answer) -> bytes:
    """Return the packet for an answer."""
    return json.encode(answer)


def decode_request(packet: bytes) -> Request:
    """Read a daemon's packet; raises UnreadableError on anything else."""
    return from_json(packet, _requests, bytes_max=PACKET_BYTES_MAX)


def decode_answer(packet: bytes) -> Answer:
    """Read a server's packet; raises UnreadableError on anything else."""
    return from_json(packet, _answers, bytes_max=PACKET_BYTES_MAX)
