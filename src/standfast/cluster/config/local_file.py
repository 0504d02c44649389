"""The configuration part of `reconcile`: staging, offering and writing cluster.conf on this node."""

from standfast.cluster.config.staging import get_next_staging_action, get_target_config
from standfast.cluster.config.startup_offer import get_due_config_offer, has_offer_failed
from standfast.cluster.entry import (
    ConfigOfferEnded,
    ConfigStaged,
    ConfigWritten,
)
from standfast.cluster.participant_effects import (
    WriteConfig,
)
from standfast.cluster.reconciliation import Reconciliation
from standfast.cluster.store.lone_updates import list_updates_to_confirm


def reconcile_configuration(step: Reconciliation) -> None:
    """Stage a proposed version, offer a newer local one, and write the version that is due.

    A version is reported as written only once it is on the disk, because the update is acknowledged on those reports.
    """
    state, member, own_work = step.state, step.member, step.own_work
    staging = get_next_staging_action(state, member.nodeid, own_work)
    if isinstance(staging, ConfigStaged):
        step.facts.append(staging)
    elif staging is not None:
        step.tasks.append(staging)
    if (offer := get_due_config_offer(state, member.nodeid, own_work)) is not None and step.allowed.may_act:
        step.tasks.append(offer)
    if member.offered_version and has_offer_failed(state, member, own_work):
        step.facts.append(ConfigOfferEnded())
    _reconcile_written_version(step)


def _reconcile_written_version(step: Reconciliation) -> None:
    """Add the task that writes the target configuration, and the report that a distribution or a peer's lone update awaits.

    One write runs at a time, and success is reported only when the distributed version is on this node's disk. An
    earlier report would acknowledge an update that a crash can undo.
    """
    own_work, distribution = step.own_work, step.state.distribution
    version, document = get_target_config(step.state)
    # A failure to write another version does not delay this one: an operator may have freed disk space.
    is_pausing = own_work.write_again_ms is not None and own_work.write_failed == version
    # A newer local file is kept until its offer is decided, unless another version is being distributed.
    # A full stop that installs no version leaves it for the next start.
    is_new_version = distribution is not None and distribution.version != distribution.old_version
    keeps_newer_file = own_work.startup_offer is not None and not is_new_version
    is_written = version == own_work.disk_version or is_pausing or keeps_newer_file
    if not is_written and own_work.writing is None and step.allowed.may_write_config:
        step.tasks.append(WriteConfig(version=version, document=document))
    if distribution is not None and step.member.nodeid in distribution.waiting:
        if own_work.disk_version == distribution.version or keeps_newer_file:
            step.facts.append(ConfigWritten(version=distribution.version, ok=True))
        elif own_work.write_failure and is_pausing:
            step.facts.append(
                ConfigWritten(version=distribution.version, ok=False, text=own_work.write_failure)
            )
    elif own_work.disk_version == step.state.config.config_version and list_updates_to_confirm(
        step.state, step.member.nodeid
    ):
        step.facts.append(ConfigWritten(version=own_work.disk_version, ok=True))
