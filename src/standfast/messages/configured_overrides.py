"""The settings of cluster.conf that are overrides, and what the operator must ensure while they are set.

Pure.
"""

from standfast.conf.model import Cluster
from standfast.messages.overrides import RUNS_TWICE, Override


def list_configured_overrides(config: Cluster) -> list[Override]:
    """Return the overrides among the settings of a configuration. A setting that has no effect is none."""
    if len(config.nodes) < 2:
        return []
    overrides = []
    without_methods = tuple(node.name for node in config.nodes if not node.methods)
    if config.fence_daemon.clean_start:
        overrides.append(
            Override(
                key="clean-start",
                state="clean_start lets the cluster start without fencing absent nodes",
                promise="start the cluster only when each node is off or can reach the others",
                risk=RUNS_TWICE,
                ending="to fence them, run: standfast config set clean_start=",
            )
        )
    elif config.fence_daemon.skip_undefined and without_methods:
        overrides.append(
            Override(
                key="skip-undefined",
                state="skip_undefined lets the cluster start without the absent nodes that have no fence method",
                promise=f"start the cluster only when each such node ({', '.join(without_methods)}) "
                "is off or can reach the others",
                risk=RUNS_TWICE,
                ending="to wait for them, run: standfast config set skip_undefined=",
                nodes=without_methods,
            )
        )
    if _allows_two_quorums(config):
        overrides.append(
            Override(
                key="expected-votes",
                state=f"expected_votes={config.expected_votes} lets nodes without a majority have quorum",
                promise="start a node only while it can reach all running nodes",
                risk=f"two clusters can form, and {RUNS_TWICE}",
                ending="to require a majority, run: standfast config set expected_votes=",
            )
        )
    return overrides


def list_new_overrides(old: Cluster | None, new: Cluster | None) -> list[Override]:
    """Return the overrides that an edit adds or changes. None stands for a configuration that is invalid."""
    earlier = [] if old is None else list_configured_overrides(old)
    return (
        []
        if new is None
        else [override for override in list_configured_overrides(new) if override not in earlier]
    )


def _allows_two_quorums(config: Cluster) -> bool:
    """Whether `expected_votes` is so low that two partitions can each start with quorum."""
    if config.expected_votes is None or config.two_node or config.messaging.voting_device is not None:
        return False  # the last two override the setting
    return 2 * (config.expected_votes // 2 + 1) <= sum(node.votes for node in config.nodes)
