"""The messaging layer's settings: links, ports, key, timers, quorum rules and logging.

Handed to corosync by conf/corosync/corosync_conf.py. Source: corosync.conf(5),
votequorum(5), corosync-qdevice(8).
"""

from enum import StrEnum

from msgspec import Struct

PORT_DEFAULT = 5405
QNETD_PORT_DEFAULT = 5403
KEYFILE_DEFAULT = "/etc/cluster/authkey"
LOGFILE_DEFAULT = "/var/log/cluster/corosync.log"
LINKS_MAX = 8  # of corosync: numbers 0..7


class LinkMode(StrEnum):
    """How several links are used."""

    PASSIVE = "passive"  # one at a time
    ACTIVE = "active"  # every packet on all of them


class LinkSettings(Struct, frozen=True, kw_only=True):
    """One <interface>: what differs from corosync's own values on one link; None leaves a value to corosync."""

    number: int
    priority: int | None = None
    ping_interval_ms: int | None = None
    ping_timeout_ms: int | None = None
    pong_count: int | None = None


class Totem(Struct, frozen=True, kw_only=True):
    """<totem>, but for the token (`Cluster.token_ms`) and the key.

    `consensus_ms` is None where corosync's own 1.2 x token holds; `settings` are further numbers, only those given.
    `is_tunable`: three or more nodes, and no timer in the file; corosync then gets those of `timers.tune_timers`.
    `stall_tolerance_ms`: the setting from which the timers were derived, if any.
    """

    token_coefficient_ms: int = 0
    join_ms: int = 60
    fail_recv_const: int = 2500
    consensus_ms: int | None = None
    link_mode: LinkMode = LinkMode.PASSIVE
    cipher: str = "aes256"
    hash: str = "sha256"
    settings: tuple[tuple[str, int], ...] = ()
    links: tuple[LinkSettings, ...] = ()  # by number
    is_tunable: bool = False
    stall_tolerance_ms: int | None = None


class Algorithm(StrEnum):
    """How a quorum device's server decides which part gets its votes."""

    FFSPLIT = "ffsplit"  # one vote, to the better half
    LMS = "lms"  # as many votes as let a single node go on


class Tls(StrEnum):
    """Whether the connection to the quorum server is encrypted."""

    REQUIRED = "required"
    ON = "on"  # tried first
    OFF = "off"


class QuorumDevice(Struct, frozen=True, kw_only=True):
    """<quorumd model="net">: a corosync-qnetd server that breaks ties.

    `votes` is None where corosync's own value holds, the nodes' votes less one. `tie_breaker` is "lowest", "highest" or
    a node id. `timeout_ms` is cman/@quorum_dev_poll; None leaves it to corosync.
    """

    host: str
    port: int = QNETD_PORT_DEFAULT
    algorithm: Algorithm = Algorithm.FFSPLIT
    votes: int | None = 1
    tls: Tls = Tls.REQUIRED
    tie_breaker: str = "lowest"
    timeout_ms: int | None = None


class Heuristic(Struct, frozen=True, kw_only=True):
    """A shell command that adds `score` to a node's score until it has failed `tko` times in a row."""

    program: str
    score: int = 1
    interval_s: int = 2
    tko: int = 1

    @property
    def timeout_s(self) -> int:
        """How long the command may run."""
        return max(5, self.interval_s * self.tko)


class QuorumDisk(Struct, frozen=True, kw_only=True):
    """An enabled <quorumd>: a shared disk that gives its votes to one partition. `label` overrides `device`."""

    label: str = ""
    device: str = ""
    votes: int = 1
    interval_ms: int = 1000
    tko: int = 10
    heuristics: tuple[Heuristic, ...] = ()
    min_score: int = 1
    master_wins: bool = False
    status_file: str = ""
    cman_label: str = ""

    @property
    def name(self) -> str:
        """The name for messages, which is the same on all nodes."""
        return self.label or self.device

    @property
    def fixed_settings(self) -> tuple[str, int, int]:
        """The settings that cannot change while the disk is enabled."""
        return self.name, self.interval_ms, self.tko

    @property
    def max_score(self) -> int:
        """The score of a node on which all heuristics pass."""
        return sum(heuristic.score for heuristic in self.heuristics) or 1

    @property
    def timeout_ms(self) -> int:
        """How long other nodes respect a silent node's claim: its lease, its vote timeout, and 5% for clock drift."""
        return self.interval_ms * self.tko

    @property
    def lease_ms(self) -> int:
        """How long a node keeps voting after the start of its last successful disk cycle."""
        return self.timeout_ms * 65 // 100

    @property
    def vote_timeout_ms(self) -> int:
        """How long corosync counts a vote that qdiskd does not repeat."""
        return self.timeout_ms * 30 // 100

    @property
    def bid_timeout_ms(self) -> int:
        """How long a node waits for other partitions to give up the votes."""
        return self.timeout_ms * 2

    @property
    def sync_timeout_ms(self) -> int:
        """How long corosync delays a new membership for qdiskd's decision."""
        return self.timeout_ms * 5 // 2


class Log(Struct, frozen=True, kw_only=True):
    """Log settings of corosync or one subsystem, with corosync's priority names. None means unset."""

    subsys: str | None = None  # None: corosync as a whole
    to_syslog: bool | None = None
    to_logfile: bool | None = None
    syslog_facility: str | None = None
    syslog_priority: str | None = None
    logfile: str | None = None
    logfile_priority: str | None = None
    debug: bool | None = None


class Messaging(Struct, frozen=True, kw_only=True):
    """Everything that corosync needs beside the nodes, their votes and the token."""

    port: int = PORT_DEFAULT
    keyfile: str | None = None  # None: KEYFILE_DEFAULT, which is made where it is missing
    totem: Totem = Totem()
    wait_for_all: bool = False
    auto_tie_breaker: bool = False
    last_man_standing: bool = False
    device: QuorumDevice | None = None
    shutdown_timeout_ms: int = 5000
    log: Log = Log()
    log_subsystems: tuple[Log, ...] = ()
    disk: QuorumDisk | None = None

    @property
    def voting_device(self) -> QuorumDevice | QuorumDisk | None:
        """The quorum server or quorum disk; a cluster has at most one."""
        return self.device or self.disk
