"""The files that the fence devices of a configuration name, such as password files and SSH keys."""

from standfast.conf.model import Cluster


def list_device_files(cluster: Cluster) -> set[str]:
    """Return the settings of the nodes' fence devices that are absolute paths."""
    steps = (step for node in cluster.nodes for method in node.methods for step in method.steps)
    return {value for step in steps for _, value in step.arguments if value.startswith("/")}
