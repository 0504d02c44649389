"""Proves the fence methods of a lab's nodes, as the manual says."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait

from standfast.lab.cluster import Lab

COMMAND_S_MAX = 180


def drill_nodes(lab: Lab, names: Sequence[str], bring_back: Callable[[str], object] | None = None) -> None:
    """Drill each node from another one, and let all nodes check the devices.

    `bring_back` is called once a node has been fenced, for a lab in which it would not rejoin by itself.
    """

    def run(node: str, command: str) -> str:
        result = lab.node(node).run(("standfast", *command.split()), timeout_s=COMMAND_S_MAX)
        assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout

    for name in names:
        peer = next(other for other in names if other != name)
        run(peer, f"node standby {name} --yes")
        history = run(peer, f"fence history {name} --json")
        with ThreadPoolExecutor() as pool:
            drill = pool.submit(run, peer, f"fence drill {name} --yes")
            while bring_back is not None and not wait([drill], timeout=1).done:
                if run(peer, f"fence history {name} --json") != history:
                    bring_back(name)
                    break
            drill.result()
        run(peer, f"node unstandby {name} --yes")
    run(names[0], "fence check")
