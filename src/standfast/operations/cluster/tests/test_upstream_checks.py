"""When the answers of an upstream prove that the promotion of a standby cluster loses nothing."""

import pytest

from standfast.errors import StandfastError
from standfast.operations.cluster.upstream_checks import describe_missing_proof, require_upstream
from standfast.wire.replica_agent import Branch
from standfast.wire.upstream_sites import HostFacts, HostRole

FIRST = (Branch("1", 0),)


def build_host(role, position=10, **fields):
    defaults = {"identity": "7", "version": 17, "history": FIRST, "has_grants": True}
    return HostFacts(host=str(role), role=HostRole(role), position=position, **defaults | fields)


@pytest.mark.parametrize(
    ("upstream", "doubt"),
    [
        ([build_host("complete"), build_host("following", 5), build_host("unknown")], ""),
        ([build_host("unknown")], "the upstream does not answer"),
        ([build_host("complete"), build_host("standby")], "standby is not in a standby cluster"),
        ([build_host("complete"), build_host("primary")], "primary is not in a standby cluster"),
        ([build_host("following")], "none of the upstream's hosts"),
        ([build_host("complete", 11)], "following lacks some WAL"),
        ([build_host("complete", 9, history=(*FIRST, Branch("2", 8)))], "following lacks some WAL"),
        ([build_host("complete", identity="7/restored")], "following lacks some WAL"),
    ],
)
def test_proof_needs_a_copy_that_contains_a_complete_one(upstream, doubt):
    found = describe_missing_proof(upstream, build_host("following"))
    assert (bool(found), found.startswith(doubt)) == (bool(doubt), True)


@pytest.mark.parametrize(
    ("host", "message"),
    [
        (build_host("primary", identity="8"), "holds another database"),
        (build_host("primary", version=18), "runs PostgreSQL 18, but this site has 17"),
        (build_host("primary", has_grants=False), "has not granted"),
        (build_host("unknown", error="FATAL: password authentication failed"), "rejects the password"),
    ],
)
def test_unfit_upstream_is_refused(host, message):
    with pytest.raises(StandfastError, match=message):
        require_upstream([host], "7", 17)
