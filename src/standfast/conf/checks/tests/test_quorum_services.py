"""Which replicated databases may have requires=quorum."""

import pytest

from standfast.conf.load import load

DATABASE = '<postgresql-replica name="db" directory="/srv/db" password="a-password-for-this-test"/>'


def list_refusals(votes=(1, 1, 1), quorum="", policy="degrade", resources=DATABASE):
    nodes = "".join(
        f'<clusternode name="n{number}" nodeid="{number}" votes="{count}"/>'
        for number, count in enumerate(votes, 1)
    )
    text = f"""<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes>{quorum}<rm>
<clone primaries="1" replication="{policy}"><service name="db" requires="quorum">{resources}</service></clone>
</rm></cluster>"""
    loaded = load("cluster.conf", text.encode())
    return [] if loaded.cluster else loaded.lines


@pytest.mark.parametrize(
    "setup", [{}, {"policy": "strict"}, {"votes": (1, 1, 1, 1)}, {"quorum": '<cman expected_votes="3"/>'}]
)
def test_synchronous_database_with_a_majority_is_accepted(setup):
    assert list_refusals(**setup) == []


@pytest.mark.parametrize(
    ("setup", "reason"),
    [
        ({"policy": "async"}, "choose degrade or strict"),
        ({"votes": (1, 1), "quorum": '<cman two_node="1" expected_votes="1"/>'}, "three nodes"),
        ({"votes": (1, 1, 0)}, "three nodes"),
        ({"votes": (1, 1), "quorum": '<quorumd model="net" host="q"/>'}, "a quorum device"),
        ({"votes": (1, 1, 1, 1), "quorum": '<cman auto_tie_breaker="1"/>'}, "auto_tie_breaker allows"),
        ({"quorum": '<cman last_man_standing="1" wait_for_all="1"/>'}, "last_man_standing allows"),
        ({"votes": (1, 1, 1, 1), "quorum": '<cman expected_votes="3"/>'}, "expected_votes allows"),
        ({"quorum": '<fence_daemon clean_start="1"/>'}, "clean_start assumes"),
        ({"quorum": '<fence_daemon skip_undefined="1"/>'}, "skip_undefined assumes"),
        ({"resources": '<ocf.test.db name="db"/>'}, "two primaries"),
        ({"resources": f'{DATABASE}<ocf.test.db name="other"/>'}, "two primaries"),
        ({"resources": f'{DATABASE}<clusterfs name="f" device="/dev/sdb" mountpoint="/a"/>'}, "is storage"),
    ],
)
def test_refusal_gives_the_reason_and_the_alternative(setup, reason):
    refusals = list_refusals(**setup)
    assert any(reason in line and "use requires=fencing" in line for line in refusals), refusals
