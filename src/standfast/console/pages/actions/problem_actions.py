"""The actions that acknowledge a problem and withdraw the acknowledgement. Pure."""

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions.action import NO_VALUES, Action, ActionField, Values

_DURATIONS = {"1h": "1 hour", "8h": "8 hours", "1d": "1 day", "7d": "7 days", "30d": "30 days"}


def find_acknowledgement_action(
    cluster: ClusterPicture, key: str, values: Values = NO_VALUES
) -> Action | None:
    """Return the action for the problem with this key, or None if the nodes do not know it or cannot store it now."""
    if cluster.status is None or not (cluster.quorate and cluster.status.has_state):
        return None
    problem = next((problem for problem in cluster.status.problems or () if problem.key == key), None)
    if problem is None:
        return None
    if problem.acknowledgement is not None:
        return Action(
            key="unacknowledge-problem",
            name=key,
            verb="Withdraw",
            title=f'Withdraw the acknowledgement of "{problem.headline}"',
            arguments=("standfast", "problem", "unacknowledge", key),
        )
    options = f"--for={values.get('duration') or '1h'}", f"--reason={values.get('reason') or 'REASON'}"
    return Action(
        key="acknowledge-problem",
        name=key,
        verb="Acknowledge",
        title=f'Acknowledge "{problem.headline}"',
        arguments=("standfast", "problem", "acknowledge", key, *options),
        fields=(
            ActionField(name="duration", label="Duration", choices=_DURATIONS, is_required=True),
            ActionField(name="reason", label="Reason", is_required=True, is_free_text=True),
        ),
        notes=("The problem stays visible, but raises no alert unless it becomes more severe or spreads.",),
    )
