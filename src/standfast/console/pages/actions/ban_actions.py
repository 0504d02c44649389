"""The actions that lift single bans. Pure."""

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions.action import Action
from standfast.wire.bans import Ban, list_bans


def map_ban_actions(cluster: ClusterPicture) -> dict[Ban, Action]:
    """Return each ban, sorted by service and node, with the action that removes it and no other."""
    bans = list_bans(cluster.status.attributes) if cluster.status else []
    return {
        ban: Action(
            key="remove-ban",
            name=f"{ban.service} {ban.node}",
            verb="Remove",
            title=f"Remove the ban of {ban.service.removeprefix('service:')} from {ban.node}",
            arguments=("standfast", "service", "clear", ban.service, ban.node, "--yes"),
        )
        for ban in sorted(bans, key=lambda ban: (ban.service, ban.node))
    }
