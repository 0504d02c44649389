"""Judges what the servers of two sites say, before a standby cluster is created, pointed elsewhere or promoted. Pure."""

from collections.abc import Sequence

from standfast.errors import StandfastError
from standfast.wire.control.replicas import get_base_identity
from standfast.wire.replica_logs import contains_log
from standfast.wire.upstream_sites import HostFacts, HostRole, find_primary

Hosts = Sequence[HostFacts]

_GUIDE = 'see "A second site" in the manual'


def select_answers(hosts: Hosts) -> list[HostFacts]:
    """Return the servers that have answered."""
    return [facts for facts in hosts if facts.role is not HostRole.UNKNOWN]


def require_upstream(hosts: Hosts, identity: str, version: int) -> None:
    """Raise StandfastError unless some host answers, and all that do have this database in this major version.

    An `identity` of "" accepts any database that the hosts have in common, and a `version` of 0 any version.
    """
    if not (answers := select_answers(hosts)):
        raise StandfastError("\n".join(map(_describe_error, hosts)), code="request-failed")
    identity = get_base_identity(identity or (find_primary(answers) or answers[0]).identity)
    for facts in answers:
        if version not in (0, facts.version):
            remedy = f"install PostgreSQL {facts.version} on all nodes, and give its --bindir"
            problem = f"runs PostgreSQL {facts.version}, but this site has {version}; {remedy}"
        elif get_base_identity(facts.identity) != identity:
            problem = f"holds another database ({facts.identity}, not {identity}); correct --upstream"
        elif not facts.has_grants:
            problem = (
                f"has not granted pg_checkpoint and pg_read_all_stats to standfast_replication; {_GUIDE}"
            )
        else:
            continue
        raise StandfastError(f"{facts.host} {problem}", code="request-failed")


def list_upstream_warnings(hosts: Hosts) -> list[str]:
    """Return what the operator should know about an upstream that can be followed."""
    warnings = [_describe_error(facts) for facts in hosts if facts.role is HostRole.UNKNOWN]
    if (primary := find_primary(hosts)) and not primary.limits_slots:
        warnings.append(
            f"the copies use no replication slot, because it could fill the disk of {primary.host}; "
            "set max_slot_wal_keep_size there, or a copy that falls behind is seeded again"
        )
    return warnings


def find_most_advanced(copies: Hosts) -> HostFacts | None:
    """Return the copy that is furthest along the latest timeline."""
    return max(
        select_answers(copies), key=lambda facts: (int(facts.history[-1].name), facts.position), default=None
    )


def describe_missing_proof(upstream: Hosts, copy: HostFacts) -> str:
    """Return why the promotion of a copy could lose writes or give a second primary, or "" if it can do neither."""
    answers = select_answers(upstream)
    if not answers:
        return "the upstream does not answer"
    if active := [facts.host for facts in answers if facts.role in (HostRole.PRIMARY, HostRole.STANDBY)]:
        return f"{active[0]} is not in a standby cluster, and so may be promoted"
    if not (complete := [facts for facts in answers if facts.role is HostRole.COMPLETE]):
        return "none of the upstream's hosts that answer is known to have all its writes"
    if any(contains_log(copy.log, facts.log) for facts in complete):
        return ""
    return f"{copy.host} lacks some WAL of {complete[0].host}, which ends at {format_end(complete[0])}"


def format_end(facts: HostFacts) -> str:
    """Return where the WAL of a server ends."""
    return f"{facts.position >> 32:X}/{facts.position & 0xFFFFFFFF:X} on timeline {facts.history[-1].name}"


def _describe_error(facts: HostFacts) -> str:
    if "password authentication failed" in facts.error:
        cause = "rejects the password of standfast_replication; both sites need the same one"
    else:
        cause = f"cannot be queried: {facts.error}"
    return f"{facts.host} {cause}; {_GUIDE}"
