"""Decides what an adoption does with the standbys, slots and settings that a primary already has.

Pure.
"""

from collections.abc import Collection, Iterator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.operations.cluster.context import describe_action
from standfast.wire.postgresql_names import NAME_PREFIX, derive_standby_name
from standfast.wire.steps.postgresql_steps import (
    REPLICATION_SETTINGS,
    NodeSetup,
    PostgresqlServer,
    SlotChanges,
    WalReceiver,
)

# The agent sets these on every copy, whatever the files say.
_MANAGED = frozenset({"port", "listen_addresses", *REPLICATION_SETTINGS})
_TAG_EFFECTS = {
    "nofailover": "never promote the copy on",
    "noloadbalance": "send no readers to",
    "nosync": "let no commit wait for",
}


class Takeover(Struct, frozen=True, kw_only=True):
    """The server as each node sees it, with the primary's node first, and the lines for the plan."""

    servers: dict[str, PostgresqlServer]
    kept: tuple[str, ...]  # the nodes whose standbys keep their data
    changes: tuple[str, ...]
    warnings: tuple[str, ...]
    outsiders: tuple[WalReceiver, ...] = ()  # the receivers that are not adopted

    def list_tagged(self, tag: str) -> list[str]:
        """Return the nodes whose Patroni has a tag."""
        return [node for node, server in self.servers.items() if _has_tag(server, tag)]


def plan_takeover(servers: Mapping[str, PostgresqlServer]) -> Takeover:
    """Plan for these nodes, of which the first has the primary. Raises StandfastError."""
    own, primary = next(iter(servers.items()))
    setups = {node: server.setup for node, server in servers.items()}
    upstreams = {node: setup.upstream for node, setup in setups.items() if setup.upstream}
    foreign = _list_foreign_receivers(own, setups)
    replacements = {link.slot: derive_standby_name(node) for node, link in upstreams.items() if link.slot}
    in_use = {(node, receiver.slot) for node, receiver in foreign}

    def select_dropped(node: str) -> dict[str, str]:
        return {
            slot.name: replacements.get(slot.name, "")
            for slot in setups[node].slots
            if (slot.name in replacements or (slot.is_patroni and not slot.is_active))
            and (node, slot.name) not in in_use
            and not slot.name.startswith(NAME_PREFIX)
        }

    # The agent continues a standby's copy of these slots. A new copy would lack the WAL that their consumers need.
    shared = {slot.name for slot in primary.setup.slots if not slot.is_logical} - select_dropped(own).keys()
    changes = {
        node: SlotChanges(
            dropped={old: new for old, new in select_dropped(node).items() if old not in shared}
        )
        for node in setups
    }
    created = tuple(map(derive_standby_name, upstreams))
    awaited = tuple(link.name for link in upstreams.values())
    changes[own] = replace(changes[own], created=created, awaited=awaited)
    if (
        created
        and (needed := len({*created, *(slot.name for slot in primary.setup.slots)})) > primary.slots_max
    ):
        text = f"{own} needs {needed} replication slots during the adoption; raise max_replication_slots"
        raise StandfastError(text, code="nodes-unfit")
    planned = {node: replace(server, slot_changes=changes[node]) for node, server in servers.items()}
    return Takeover(
        servers=planned,
        kept=tuple(upstreams),
        changes=(*_describe_changes(planned), *_describe_receivers(foreign)),
        warnings=tuple(_list_warnings(planned, foreign, shared)),
        outsiders=tuple(receiver for _, receiver in foreign),
    )


def choose_policy(primary: PostgresqlServer) -> str:
    """Return the replication policy that keeps writes blocked without a standby if they are now."""
    patroni = primary.setup.patroni
    return "strict" if (patroni.is_strict if patroni else primary.sync_standbys) else "degrade"


def _has_tag(server: PostgresqlServer, tag: str) -> bool:
    return server.setup.patroni is not None and tag in server.setup.patroni.tags


def _list_foreign_receivers(own: str, setups: Mapping[str, NodeSetup]) -> list[tuple[str, WalReceiver]]:
    """Return the receivers that are not adopted, with their senders. Raises StandfastError if a standby has no sender."""
    receivers = [(node, receiver) for node, setup in setups.items() for receiver in setup.receivers]
    for node, setup in sorted(setups.items(), key=lambda item: item[1].is_detached):
        if setup.upstream is None:
            continue
        link = setup.upstream.name, setup.upstream.slot
        if found := [
            (sender, receiver)
            for sender, receiver in receivers
            if sender != node and (receiver.name, receiver.slot) == link
        ]:
            receivers.remove(found[0])
        elif not setup.is_detached:
            text = f"{node}: its standby streams from a server that is not being adopted; connect it to {own}"
            raise StandfastError(text, code="nodes-unfit")
    return receivers


def _describe_changes(servers: Mapping[str, PostgresqlServer]) -> Iterator[str]:
    primary = next(iter(servers.values())).setup
    with_patroni = [node for node, server in servers.items() if server.setup.patroni]
    yield from describe_action("stop Patroni, and prevent systemd from starting it on", with_patroni)
    for tag, effect in _TAG_EFFECTS.items():
        tagged = (node for node, server in servers.items() if _has_tag(server, tag))
        yield from describe_action(f"as with Patroni's tag {tag}, {effect}", tagged)
    if settings := primary.command_line:
        yield f"move these settings from the command line to postgresql.conf: {', '.join(sorted(settings))}"
    for node, server in servers.items():
        if dropped := server.slot_changes.dropped:
            yield f"drop the old replication slots on {node}: {', '.join(dropped)}"
        setup = server.setup
        names = {*primary.settings, *setup.settings} - _MANAGED if setup.upstream else set()
        if different := sorted(
            name for name in names if primary.settings.get(name) != setup.settings.get(name)
        ):
            yield f"give {node} the primary's values of: {', '.join(different)}"


def _describe_receivers(foreign: list[tuple[str, WalReceiver]]) -> Iterator[str]:
    for node, receiver in foreign:
        change = "; commits no longer wait for it" if receiver.is_synchronous else ""
        yield f'let "{receiver.name}" at {receiver.address} replicate from {node} as before, outside the cluster{change}'


def _list_warnings(
    servers: Mapping[str, PostgresqlServer], foreign: list[tuple[str, WalReceiver]], shared: Collection[str]
) -> Iterator[str]:
    for node, server in servers.items():
        setup = server.setup
        yield from (f"{node}: {text}" for text in (setup.patroni.warnings if setup.patroni else ()))
        for slot in setup.slots:
            if slot.name in server.slot_changes.dropped or slot.name.startswith(NAME_PREFIX):
                continue
            if not slot.is_active and not (setup.upstream and slot.name in shared):
                yield f"{node}: the unused slot {slot.name} stays and retains WAL; drop it if nothing needs it"
    if next(iter(servers.values())).setup.patroni:
        for _, receiver in foreign:
            yield (
                f'if Patroni runs "{receiver.name}" at {receiver.address}, disable it there or add the node to --replicas; '
                "once resumed, it would promote a second primary"
            )
