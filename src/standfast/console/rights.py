"""What somebody may do: in the console as a whole, and with each cluster.

Pure.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire.ricci import Right


class Need(StrEnum):
    """What a request needs that is about no single cluster."""

    NOTHING = "nothing"  # whoever reaches the console may make it
    ACCOUNT = "account"  # anybody who is signed in
    CREDENTIALS = "credentials"  # the account's own password and tokens: not with a limited token
    ADD = "add"  # to make clusters, and to add those that exist
    ADMINISTRATOR = "administrator"  # users, their rights, and the audit of everything


class Grants(Struct, frozen=True, kw_only=True):
    """What is allowed. An administrator may do everything; `clusters` has rights by the cluster's id."""

    administrator: bool = False
    add: bool = False
    clusters: Mapping[str, frozenset[Right]] = {}

    def allow(self, need: Need | Right, cluster: str = "") -> bool:
        """Whether a request that needs this may be made; `cluster` is the id of the one that it is about."""
        match need:
            case Need.NOTHING | Need.ACCOUNT | Need.CREDENTIALS:
                return True
            case Need.ADD:
                return self.administrator or self.add
            case Need.ADMINISTRATOR:
                return self.administrator
            case Right():
                return need in self.on(cluster)

    def on(self, cluster: str) -> frozenset[Right]:
        """Return the rights on one cluster."""
        return frozenset(Right) if self.administrator else self.clusters.get(cluster, frozenset())


EVERYTHING = Grants(administrator=True)


def rights_on_cluster(rights: Iterable[Right]) -> frozenset[Right]:
    """Return the rights as they are granted: who may do something with a cluster also sees it."""
    granted = frozenset(rights)
    return granted | {Right.VIEW} if granted else granted


def add_implied_rights(grants: Grants) -> Grants:
    """Return the grants with `view` added on every cluster on which they allow anything."""
    clusters = {key: rights_on_cluster(rights) for key, rights in grants.clusters.items() if rights}
    return replace(grants, clusters=clusters)


def remove_cluster(grants: Grants, cluster: str) -> Grants:
    """Return the grants without their entry for one cluster."""
    return replace(
        grants, clusters={key: rights for key, rights in grants.clusters.items() if key != cluster}
    )


def both(one: Grants, other: Grants, clusters: Iterable[str]) -> Grants:
    """Return what both allow; `clusters` are the ids of all that there are."""
    if one.administrator and other.administrator:
        return EVERYTHING
    return Grants(
        add=one.allow(Need.ADD) and other.allow(Need.ADD),
        clusters={
            cluster: rights for cluster in sorted(clusters) if (rights := one.on(cluster) & other.on(cluster))
        },
    )
