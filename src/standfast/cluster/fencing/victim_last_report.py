"""Describes a member's last report, which operators are shown after the node has been fenced."""

from typing import assert_never

from standfast.cluster import entry as entries
from standfast.cluster.health_entries import HealthReported, LinksAndMountsReported
from standfast.cluster.rollout.rollout_state import RolloutReported
from standfast.cluster.store.store_replication import StorePersisted
from standfast.services.state import proposal as service_proposal
from standfast.services.state.proposal import ServiceFact
from standfast.wire.reasons import Reason, ReasonCode


def describe_last_report(fact: entries.WorkFact) -> Reason:
    """Return the summary of a reported fact that is kept in the replicated state."""
    match fact:
        case entries.EpochPersisted():
            return ReasonCode.LAST_EPOCH()
        case StorePersisted():
            return ReasonCode.LAST_STORE()
        case entries.FenceResult():
            return (ReasonCode.LAST_FENCED if fact.fenced else ReasonCode.LAST_FENCE_FAILED)(
                number=fact.victim
            )
        case entries.FenceChecked():
            return ReasonCode.LAST_FENCE_CHECK()
        case entries.ConfigStaged() | entries.ConfigWritten():
            return ReasonCode.LAST_CONFIG()
        case HealthReported():
            return ReasonCode.LAST_HEALTH()
        case entries.ConfigOfferEnded():
            return ReasonCode.LAST_OFFER()
        case LinksAndMountsReported():
            return ReasonCode.LAST_LINK_OR_MOUNT()
        case entries.DlmUseReported():
            return ReasonCode.LAST_DLM(state="started" if fact.in_use else "stopped")
        case entries.ManagerReported():
            return ReasonCode.LAST_MANAGER(state="stopped" if fact.stopped else "started")
        case RolloutReported():
            return ReasonCode.LAST_ROLLOUT()
        case entries.NodeVacated():
            return ReasonCode.LAST_VACANT()
        case _:
            return _classify_service_fact(fact)(service=fact.service)


def _classify_service_fact(fact: ServiceFact) -> ReasonCode:
    match fact:
        case service_proposal.StartStopFinished():
            if fact.start:
                return ReasonCode.LAST_STARTED if fact.ok else ReasonCode.LAST_START_FAILED
            return ReasonCode.LAST_STOPPED if fact.ok else ReasonCode.LAST_STOP_FAILED
        case service_proposal.DefinitionApplied():
            return ReasonCode.LAST_CHANGED
        case service_proposal.StatusCheckFailed():
            return ReasonCode.LAST_CHECK_FAILED
        case service_proposal.FoundRunning():
            return ReasonCode.LAST_FOUND
        case service_proposal.ServiceMissing() | service_proposal.ConfirmedStopped():
            return ReasonCode.LAST_NOT_RUNNING
        case service_proposal.CleanupFailed():
            return ReasonCode.LAST_STOP_FAILED
        case service_proposal.PartiallyStopped():
            return ReasonCode.LAST_PARTIAL if fact.text else ReasonCode.LAST_COMPLETE
        case service_proposal.InterruptionReported():
            return ReasonCode.LAST_INTERRUPTION
        case service_proposal.LeftoversStopped():
            return ReasonCode.LAST_LEFTOVERS
        case service_proposal.ProbeDelayed():
            return ReasonCode.LAST_DELAYED
        case service_proposal.RepairFinished():
            return ReasonCode.LAST_REPAIRED if fact.ok else ReasonCode.LAST_REPAIR_FAILED
        case _:
            assert_never(fact)
