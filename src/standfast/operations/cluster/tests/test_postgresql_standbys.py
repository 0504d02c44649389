"""The plan for the standbys and slots that a primary already has."""

import pytest
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.operations.cluster.postgresql_standbys import Takeover, choose_policy, plan_takeover
from standfast.wire.postgresql_names import derive_standby_name
from standfast.wire.steps.postgresql_steps import (
    ExistingSlot,
    NodeSetup,
    PatroniSetup,
    PostgresqlServer,
    SlotChanges,
    WalReceiver,
)

SERVER = PostgresqlServer(
    user="postgres",
    bindir="/bin",
    unit="",
    directory="/data",
    config_file="/data/postgresql.conf",
    identity="1",
    version=15,
    port=5432,
    size=1,
    needed_files=(),
    warnings=(),
    slots_max=4,
)
PATRONI = PatroniSetup(units=(), rest_port=8008, is_strict=False, warnings=())
SECOND, THIRD = WalReceiver(name="second", slot="two"), WalReceiver(name="third", slot="three")
NEW_SLOT = derive_standby_name("vapp2")


def plan(*setups: NodeSetup) -> Takeover:
    return plan_takeover({f"vapp{n}": replace(SERVER, setup=setup) for n, setup in enumerate(setups, 1)})


def build_slots(*names: str, is_active: bool = True, is_patroni: bool = False) -> tuple[ExistingSlot, ...]:
    return tuple(
        ExistingSlot(name=name, is_active=is_active, is_logical=False, is_patroni=is_patroni)
        for name in names
    )


def test_single_server_needs_no_change() -> None:
    takeover = plan(NodeSetup(), NodeSetup())
    assert (takeover.kept, takeover.changes, takeover.warnings) == ((), (), ())
    assert takeover.servers["vapp1"].slot_changes == SlotChanges()


def test_only_the_slot_of_an_adopted_standby_is_replaced() -> None:
    outside = replace(THIRD, address="10.1.4.9", is_synchronous=True)
    slots = (*build_slots("two", "three"), *build_slots("idle", is_active=False))
    takeover = plan(
        NodeSetup(receivers=(outside, SECOND), slots=slots), NodeSetup(upstream=SECOND), NodeSetup()
    )
    assert takeover.kept == ("vapp2",)
    assert takeover.servers["vapp1"].slot_changes == SlotChanges(
        created=(NEW_SLOT,), awaited=("second",), dropped={"two": NEW_SLOT}
    )
    assert takeover.changes == (
        "drop the old replication slots on vapp1: two",
        'let "third" at 10.1.4.9 replicate from vapp1 as before, outside the cluster; commits no longer wait for it',
    )
    assert takeover.warnings == (
        "vapp1: the unused slot idle stays and retains WAL; drop it if nothing needs it",
    )


def test_cascading_standby_loses_its_slot_on_its_sender() -> None:
    middle = NodeSetup(upstream=SECOND, receivers=(THIRD,), slots=build_slots("three"))
    takeover = plan(NodeSetup(receivers=(SECOND,)), middle, NodeSetup(upstream=THIRD))
    assert takeover.kept == ("vapp2", "vapp3")
    assert takeover.changes == ("drop the old replication slots on vapp2: three",)


def test_patroni_member_that_is_not_adopted_keeps_its_slot_and_causes_a_warning() -> None:
    slots = (
        *build_slots("two", "three", is_patroni=True),
        *build_slots("down", is_active=False, is_patroni=True),
    )
    copies = build_slots("one", "three", is_active=False, is_patroni=True)
    takeover = plan(
        NodeSetup(receivers=(SECOND, THIRD), slots=slots, patroni=PATRONI),
        NodeSetup(upstream=SECOND, slots=copies, patroni=PATRONI),
    )
    assert [list(one.slot_changes.dropped) for one in takeover.servers.values()] == [
        ["two", "down"],
        ["one"],
    ]
    assert 'if Patroni runs "third"' in takeover.warnings[0]


def test_standby_keeps_its_copy_of_a_physical_slot_that_stays_on_the_primary() -> None:
    logical = ExistingSlot(name="capture", is_active=True, is_logical=True)
    slots = (*build_slots("barman"), *build_slots("down", is_active=False, is_patroni=True), logical)
    copies = (
        *build_slots("barman", "down", is_active=False, is_patroni=True),
        replace(logical, is_active=False, is_patroni=True),
    )
    takeover = plan(NodeSetup(receivers=(SECOND,), slots=slots), NodeSetup(upstream=SECOND, slots=copies))
    assert list(takeover.servers["vapp2"].slot_changes.dropped) == ["down", "capture"]
    assert not takeover.warnings


def test_standby_of_another_server_is_refused() -> None:
    with pytest.raises(
        StandfastError, match="vapp2: its standby streams from a server that is not being adopted"
    ):
        plan(NodeSetup(receivers=(THIRD,)), NodeSetup(upstream=SECOND))


def test_standby_that_an_interrupted_adoption_has_disconnected_is_kept() -> None:
    slots = build_slots("two", NEW_SLOT, is_active=False, is_patroni=True)
    takeover = plan(NodeSetup(slots=slots), NodeSetup(upstream=SECOND, is_detached=True))
    assert takeover.servers["vapp1"].slot_changes.dropped == {"two": NEW_SLOT}
    assert not takeover.warnings


def test_too_few_free_slots_are_refused() -> None:
    with pytest.raises(StandfastError, match="vapp1 needs 5 replication slots"):
        plan(
            NodeSetup(receivers=(SECOND,), slots=build_slots("two", "a", "b", "c")),
            NodeSetup(upstream=SECOND),
        )


def test_plan_names_the_settings_that_a_standby_loses() -> None:
    primary = NodeSetup(receivers=(SECOND,), settings={"work_mem": "1", "ssl": "1", "listen_addresses": "1"})
    standby = NodeSetup(
        upstream=SECOND,
        settings={
            "restore_command": "1",
            "ssl": "1",
            "synchronized_standby_slots": "1",
            "primary_conninfo": "1",
        },
    )
    assert plan(primary, standby).changes == (
        "give vapp2 the primary's values of: restore_command, work_mem",
    )


@pytest.mark.parametrize(
    ("count", "patroni", "policy"),
    [
        (0, None, "degrade"),
        (1, None, "strict"),
        (1, PATRONI, "degrade"),
        (1, replace(PATRONI, is_strict=True), "strict"),
    ],
)
def test_writes_that_block_without_a_standby_still_do(
    count: int, patroni: PatroniSetup | None, policy: str
) -> None:
    assert choose_policy(replace(SERVER, sync_standbys=count, setup=NodeSetup(patroni=patroni))) == policy


def test_tags_of_patroni_become_settings_and_a_constraint() -> None:
    tagged = replace(PATRONI, tags=("nofailover", "nosync"))
    takeover = plan(
        NodeSetup(receivers=(SECOND,), patroni=PATRONI), NodeSetup(upstream=SECOND, patroni=tagged)
    )
    assert "as with Patroni's tag nosync, let no commit wait for vapp2" in takeover.changes
    assert (takeover.list_tagged("nofailover"), takeover.list_tagged("noloadbalance")) == (["vapp2"], [])
