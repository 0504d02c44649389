"""Lets a node that starts late offer its newer cluster.conf to the cluster.

After a total power loss, the newest file therefore becomes active regardless of which machine boots first. Like any
other update, it is activated on all members or on none. An offer is accepted only from a node that has not been a
member since the cluster was formed, and only if no operator has changed the configuration since then: joining an
established cluster must not reconfigure it.

An offer that the cluster cannot activate yet, for example in maintenance mode, stays pending until the obstacle has gone.

Source: docs/dev/decisions/cold-start-configuration.md.
"""

from msgspec.structs import replace

from standfast.cluster.config.activation import describe_handover_conflict
from standfast.cluster.config.staging import is_blocked_by_full_stop
from standfast.cluster.config.update_policy import NOT_YET, describe_temporary_obstacle
from standfast.cluster.config.waiver_withdrawal import describe_unfenced_holder
from standfast.cluster.node_removal import changes_membership, describe_running_removal
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import OfferConfig
from standfast.cluster.state import ClusterState, ConfigRequest, Member, MemberStatus
from standfast.cluster.store.lone_updates import is_lone_update, list_updates_of_peers
from standfast.ids import NodeId
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

OFFER_RETRY_MS = 5_000  # delay before an offer is repeated after a transient rejection

_TRANSIENT_REASONS = frozenset({"not-written", "not-quorate", "not-synced", NOT_YET})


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
        state.distribution is not None
        or is_lone_update(state, me, own_work.startup_offer.document)
        or list_updates_of_peers(state, me)
    ):
        # The local file has the same version but different content.
        own_work = replace(own_work, disk_version=0)
    return replace(own_work, startup_offer=None, offering=False, offer_again_ms=None)


def get_due_config_offer(state: ClusterState, me: NodeId, own_work: NodeWork) -> OfferConfig | None:
    """Return the configuration to offer now, or None if there is none, it is under way, or it has to wait."""
    if (
        own_work.offering
        or own_work.offer_again_ms is not None
        or describe_offer_obstacle(state, me, own_work)
    ):
        return None
    return own_work.startup_offer


def describe_offer_obstacle(state: ClusterState, me: NodeId, own_work: NodeWork) -> Reason:
    """Return why the coordinator would reject this node's offer for now, or NO_REASON.

    The node does not send the offer meanwhile, because such an obstacle can last for days.
    """
    if (offer := own_work.startup_offer) is None:
        return NO_REASON
    request = ConfigRequest(
        id="", asked_by=me, document=offer.document, cluster=offer.cluster, is_startup_offer=True
    )
    if is_blocked_by_full_stop(state, request):
        return ReasonCode.HALTING()
    if (removal := describe_running_removal(state)) and changes_membership(state, request):
        return removal
    return (
        describe_temporary_obstacle(state, request)
        or describe_unfenced_holder(state, offer.cluster)
        or describe_handover_conflict(state, offer.cluster)
    )


def is_offer_pending(state: ClusterState) -> bool:
    """Whether a member is offering a newer configuration. No service starts meanwhile: it may have been removed there."""
    return any(
        member.offered_version > state.config.config_version and member.status is MemberStatus.ONLINE
        for member in state.members
    )


def has_offer_failed(state: ClusterState, me: Member, own_work: NodeWork) -> bool:
    """Whether services still wait for this node's configuration, although it cannot be activated now."""
    if me.offered_version <= state.config.config_version:
        return False
    return not own_work.offering and get_due_config_offer(state, me.nodeid, own_work) is None


def _is_offer_acceptable(state: ClusterState, me: NodeId, offer: OfferConfig) -> bool:
    return (
        me in (state.awaited_configs or ())
        and offer.cluster.config_version > state.config.config_version
        and offer.cluster.name == state.config.name
    )
