"""Describes the watcher's state as items of the storage report."""

from collections.abc import Iterator

from standfast.conf.fencing.self_fencing import SelfFencingPlan
from standfast.fencing.keepalive_rule import PlanState, WatcherState
from standfast.wire.fence_mailbox import MailboxState
from standfast.wire.health import WarningFields
from standfast.wire.storage import Condition, StorageItem, StorageKind


def describe_timeout_mismatch(state: WatcherState, plan: SelfFencingPlan) -> WarningFields | None:
    """Return a warning if the watchdog does not support the plan's timeout."""
    if state.watchdog_ms <= plan.watchdog_ms or state.get_plan_state(plan) is None:
        return None
    return WarningFields(
        f"it does not support a timeout of {plan.watchdog_ms // 1000} s",
        f'set watchdog_timeout="{state.watchdog_ms // 1000}" on the fence device',
    )


def list_watcher_items(
    state: WatcherState, plan: SelfFencingPlan, device: str, *, is_starting: bool, driver: str
) -> Iterator[StorageItem]:
    """Yield an item for each disk of a plan and for the watchdog. While it `is_starting`, waiting is not a problem."""
    known = state.get_plan_state(plan) or PlanState(plan=plan, mailboxes=(MailboxState(),) * len(plan.disks))
    for disk, mailbox in zip(plan.disks, known.mailboxes, strict=True):
        condition, detail = Condition.OK, ""
        is_announced = plan.digest in mailbox.announced
        if mailbox.error:
            condition, detail = Condition.FAILED, mailbox.error
        elif is_starting and not is_announced:
            condition = Condition.INACTIVE
        elif not is_announced or state.checked_ms > mailbox.read_ms + plan.lease_ms:
            condition, detail = Condition.FAILED, "it does not respond"
        yield StorageItem(
            kind=StorageKind.FENCE_DISK.value,
            name=disk.path,
            condition=condition.value,
            detail=detail,
            remedy=detail and f"check it on this node with: standfast fence disk list {disk.path}",
            devices=(disk.path,),
            identity=disk.uuid,
            timeout_ms=plan.wait_s * 1000,
        )
    condition, warning = Condition.FAILED, describe_timeout_mismatch(state, plan)
    if known.is_expired(state.checked_ms):
        warning = WarningFields(
            "the lease has expired, so this node is about to be reset",
            "restore its network or its fence disks",
        )
    elif known.armed_ms:
        condition = Condition.OK
    elif is_starting and warning is None:
        condition = Condition.INACTIVE
    elif warning is None:
        condition = Condition.BLOCKED
        warning = WarningFields(
            "this node stays offline until it has a fence disk or a lease", "start the other nodes"
        )
    yield StorageItem(
        kind=StorageKind.WATCHDOG.value,
        name=device,
        condition=condition.value,
        detail=warning.problem if warning else "",
        remedy=warning.remedy if warning else "",
        driver=driver,
        timeout_ms=state.watchdog_ms,
    )
