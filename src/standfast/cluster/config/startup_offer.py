"""Lets a node that starts late offer its newer cluster.conf to the cluster.

After a total power loss, the newest file therefore becomes active regardless of which machine boots first. Like any
other update, it is activated on all members or on none. An offer is accepted only from a node that has not been a
member since the cluster was formed, and only if no operator has changed the configuration since then: joining an
established cluster must not reconfigure it.

Source: docs/dev/decisions/cold-start-configuration.md.
"""

from msgspec.structs import replace

from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import OfferConfig
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.cluster.store.lone_updates import is_lone_update
from standfast.ids import NodeId
from standfast.wire.protocol_versions import CONTENT_SINCE

OFFER_RETRY_MS = 5_000  # delay before an offer is repeated after a transient rejection

_TRANSIENT_REASONS = frozenset({"not-written", "not-quorate", "not-synced"})


def is_transient_rejection(reason: str) -> bool:
    """Return True if an update that was rejected for this reason (wire.config.UpdateRejected) may succeed later."""
    return reason in _TRANSIENT_REASONS


def drop_obsolete_config_offer(state: ClusterState | None, me: NodeId, own_work: NodeWork) -> NodeWork:
    """Drop this node's offer of its startup configuration once the cluster can no longer accept it."""
    if (
        own_work.startup_offer is None
        or state is None
        or _is_offer_acceptable(state, me, own_work.startup_offer)
    ):
        return own_work
    is_draft = (
        own_work.disk_version == state.config.config_version
        and own_work.startup_offer.document != state.document
    )
    if is_draft and (
        state.distribution is not None or is_lone_update(state, me, own_work.startup_offer.document)
    ):
        # The local file has the same version but different content.
        own_work = replace(own_work, disk_version=0)
    return replace(own_work, startup_offer=None, offering=False, offer_again_ms=None)


def get_due_config_offer(own_work: NodeWork) -> OfferConfig | None:
    """Return the configuration to offer now, or None if there is none, an offer is pending, or the retry is not due."""
    return None if own_work.offering or own_work.offer_again_ms is not None else own_work.startup_offer


def is_offer_pending(state: ClusterState) -> bool:
    """Whether a member is offering a newer configuration. No service starts meanwhile: it may have been removed there."""
    return state.protocol >= CONTENT_SINCE and any(
        member.offered_version > state.config.config_version and member.status is MemberStatus.ONLINE
        for member in state.members
    )


def has_offer_failed(state: ClusterState, me: Member, own_work: NodeWork) -> bool:
    """Whether the cluster still waits for this node's configuration, although the first attempt is over."""
    is_over = own_work.startup_offer is None or own_work.offer_again_ms is not None
    return is_over and me.offered_version > state.config.config_version


def _is_offer_acceptable(state: ClusterState, me: NodeId, offer: OfferConfig) -> bool:
    return (
        me in (state.awaited_configs or ())
        and offer.cluster.config_version > state.config.config_version
        and offer.cluster.name == state.config.name
    )
