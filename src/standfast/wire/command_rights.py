"""The permission required for each command that a console runs on a node. Unlisted commands are denied.

The console uses this table to hide unusable buttons, and ricci uses it to limit what a console can run.
"""

from collections.abc import Mapping, Sequence

from standfast.wire.ricci import Right

_VIEW, _CONFIG, _NODE, _SERVICE = Right.VIEW, Right.CONFIG, Right.NODE_CMD, Right.SERVICE_CMD

_WORDS: Mapping[str, Right] = {  # subcommands of `standfast`
    "status": _VIEW,
    "report": _VIEW,
    "history": _VIEW,
    "why": _VIEW,
    "why-not": _VIEW,
    "why-fenced": _VIEW,
    "forecast": _VIEW,
    "doctor": _VIEW,
    "version": _VIEW,
    "check": _VIEW,
    "plan": _VIEW,
    "place": _VIEW,
    "ports": _VIEW,
    "locks": _VIEW,
    "wait": _VIEW,
    "apply": _CONFIG,
    "reconfigure": _CONFIG,
    "config": _CONFIG,
    "move": _SERVICE,
    "drain": _NODE,
    "undrain": _NODE,
    "up": _NODE,
    "down": _NODE,
    "leave": _NODE,
    "reboot": _NODE,
    "fence": _NODE,
}

_READ_ONLY_SUBCOMMANDS = frozenset(
    {
        ("attribute", "get"),
        ("attribute", "list"),
        ("fence", "history"),
        ("replica", "history"),
        ("replica", "status"),
        ("storage", "status"),
        *(("config", word) for word in ("diff", "example", "history", "show")),
    }
)  # read-only

_COMMON_OPTIONS = ("-n", "--dry-run", "--yes", "--json", "--wait", "--timeout")
_SUBCOMMANDS: Mapping[tuple[str, str], tuple[Right, str]] = {
    ("attribute", "delete"): (_CONFIG, "--node --cluster"),
    ("attribute", "set"): (_CONFIG, "--node --cluster --transient"),
    ("cluster", "test"): (_NODE, "--without --result"),
    ("daemon", "restart"): (_NODE, ""),
    ("maintenance", "off"): (_NODE, "--force"),
    ("maintenance", "on"): (_NODE, ""),
    ("replica", "adopt"): (
        _CONFIG,
        "--replicas --address --read-address --replication --health-port --name --data",
    ),
    ("replica", "mirror"): (_CONFIG, "--mount --fstype --addresses"),
    ("replica", "promote"): (_CONFIG, "--force"),
    ("replica", "reseed"): (_CONFIG, ""),
    ("service", "ban"): (_SERVICE, "--for"),
    ("service", "cleanup"): (_SERVICE, ""),
    ("service", "clear"): (_SERVICE, ""),
    ("service", "clone"): (_CONFIG, ""),
    ("service", "restart"): (_SERVICE, ""),
    ("service", "unclone"): (_CONFIG, ""),
    ("storage", "check"): (_CONFIG, ""),
    ("storage", "create"): (_CONFIG, "--lvm --journals --options --overwrite"),
    ("storage", "disable"): (_CONFIG, ""),
    ("storage", "enable"): (_CONFIG, "--label --device"),
}
"""The permission and the further allowed options of each subcommand. Options that name a file or a login are omitted."""

_DENIED_FENCE_WORDS = frozenset({"device", "disk", "test"})  # they need more than the node permission
_FILE_WORDS = frozenset(
    {"apply", "check", "place", "plan", "ports", "reconfigure", "report"}
)  # accept a file
# These take service names, which may contain "/".
_SERVICE_WORDS = frozenset({"history", "move", "rollout", "service", "why", "why-not"})
_DEVICE_WORDS = frozenset({"attribute", "replica", "storage"})  # take devices, mount points or free text
_ROLLOUT_OPTIONS = ("--without=", "--may-stop=", "--limit=")

_PROGRAMS: Mapping[str, Right] = {
    "clustat": _VIEW,
    "clusvcadm": _SERVICE,
    "fence_node": _NODE,
    "fence_ack_manual": _NODE,
}


def get_required_permission(arguments: Sequence[str]) -> Right | None:
    """Return the permission that a command requires, or None if a console may not run it."""
    match arguments:
        case ["standfast", "fence", "check", "--last", *_]:
            return _VIEW
        case ["standfast", "fence", "test", *_]:  # runs the agents and password scripts that the file names
            return _CONFIG
        case ["standfast", "fence", word, *rest] if not _DENIED_FENCE_WORDS.isdisjoint(
            rest if word.startswith("-") else [word]
        ):
            return None
        case ["standfast", "history", *words] if any(one.startswith("--o") for one in words):
            return _SERVICE  # --output: a script may print secrets that cluster.conf does not name
        case ["standfast", "boot", "status", "--json"]:
            return _VIEW
        case ["standfast", "service", "enable" | "disable" | "freeze" | "unfreeze", *_]:
            return _SERVICE
        case ["standfast", "rollout", "--json", "--redact"]:
            return _NODE
        case ["standfast", "rollout", "--reboot", "--no-wait", *options]:  # never with a program to run
            return _NODE if all(one.startswith(_ROLLOUT_OPTIONS) for one in options) else None
        case ["standfast", word, what, *_] if (word, what) in _READ_ONLY_SUBCOMMANDS:
            return _VIEW
        case ["standfast", "service", "clone", *words] if any("@" in one for one in words):
            return None  # KEY@FILE reads a file
        case ["standfast", word, what, *words] if (word, what) in _SUBCOMMANDS:
            right, allowed = _SUBCOMMANDS[word, what]
            given = {one.partition("=")[0] for one in words if one.startswith("-")}
            return right if given <= {*_COMMON_OPTIONS, *allowed.split()} else None
        case ["standfast", word, *_]:
            return _WORDS.get(word)
        case ["ccs", "--json", "--lsfenceopts" | "--lsresourceopts", *names] if len(names) < 2:
            return _VIEW
        case [program, *_]:
            return _PROGRAMS.get(program)
        case _:
            return None


def takes_file_argument(arguments: Sequence[str]) -> bool:
    """Whether the command works on a file: a console writes `-` for it and sends the text as `RunCommand.stdin`."""
    match arguments:
        case ["standfast", "fence", "test", *_]:
            return True
        case ["standfast", word, *_]:
            return word in _FILE_WORDS
        case _:
            return False


def allows_slashes_in_arguments(arguments: Sequence[str]) -> bool:
    """Whether the arguments may contain slashes, because none of them names a file that is read or written."""
    match arguments:
        case ["standfast", word, *_]:
            return word in _SERVICE_WORDS | _DEVICE_WORDS
        case [program, *_]:
            return program in {"clustat", "clusvcadm"}
        case _:
            return False
