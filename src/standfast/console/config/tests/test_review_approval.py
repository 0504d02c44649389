"""A review covers a later plan unless that has a new manual step."""

from msgspec.structs import replace

from standfast.operations.config.approval import ReviewedDraft
from standfast.wire.control.config_plan import IN_TRANSITION, Plan


def test_restart_of_a_crashing_service_does_not_outdate_the_review():
    draft, plan = ReviewedDraft("<cluster/>", (), {"service:web"}), Plan(id="a", old=1, new=2)
    restarting = replace(plan, needs=(f"service:web {IN_TRANSITION}",))
    assert draft.is_approved(draft.encode_approval(plan), restarting)
    assert draft.is_approved(draft.encode_approval(restarting), plan)
    assert not draft.is_approved(draft.encode_approval(plan), replace(plan, needs=("service:web is frozen",)))
