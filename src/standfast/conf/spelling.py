"""Suggests corrections for misspelled names."""

from collections.abc import Collection, Iterable
from itertools import islice

KNOWN_MAX = 100  # no suggestions among more names, to keep validation fast
LIKENESS_MIN = 0.65  # of 1; below it, a guess misleads more often than it helps
_OCF = "ocf."
SERVER_AGENTS = {  # what people call a server, and the agent of ours that runs it
    **dict.fromkeys(("postgresql", "postgres", "pgsql", "psql"), "postgres-8"),
    **dict.fromkeys(("valkey", "redis-server", "valkey-server"), "redis"),
    **dict.fromkeys(("apache2", "httpd"), "apache"),
    **dict.fromkeys(("bind", "bind9"), "named"),
    **dict.fromkeys(("slapd", "ldap"), "openldap"),
    **dict.fromkeys(("crontab", "cronjob"), "cron"),
    "smbd": "samba",
}


def find_closest_name(word: str, known: Iterable[str], likeness_min: float = LIKENESS_MIN) -> str | None:
    """Return the known name that is most like the word, None where none is; of equals, the first in the alphabet."""
    from difflib import get_close_matches

    names = tuple(islice(known, KNOWN_MAX + 1))
    if len(names) > KNOWN_MAX:
        return None
    by_lower = {name.lower(): name for name in sorted(names, reverse=True)}
    found = get_close_matches(word.lower(), sorted(by_lower), n=1, cutoff=likeness_min)
    return by_lower[found[0]] if found else None


def did_you_mean(word: str, known: Iterable[str]) -> str:
    """Return the end of a sentence that names the nearest known name, "" where there is none."""
    name = find_closest_name(word, known)
    return "" if name is None else f'; did you mean "{name}"?'


def suggest_resource_type(kind: str, known: Collection[str]) -> str:
    """Return the end of a sentence that names the nearest of the known types, "" where none is near.

    An OCF agent's name includes its provider, which a user who writes `dovecot` may not know.
    """
    called = SERVER_AGENTS.get(kind.lower(), "")
    if called in known:
        hint = (
            ' It supports every version, and "standfast service adopt postgresql" generates it'
            if called == "postgres-8"
            else ""
        )
        return f"; did you mean <{called}>?{hint}"
    ocf = {
        name.rpartition(".")[2].lower(): name for name in sorted(known, reverse=True) if name.startswith(_OCF)
    }
    ours = [name for name in known if not name.startswith(_OCF)]
    meant = (
        ocf.get(kind.lower()) or find_closest_name(kind, ours) or ocf.get(find_closest_name(kind, ocf) or "")
    )
    return f"; did you mean <{meant}>?" if meant else ""
