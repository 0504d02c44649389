"""Runs the real fence_azure_arm against a cloud that is one file, in place of the agent's Azure library.

The file has a line for each request. The machine never finishes its shutdown, so only a blocked network fences it.
"""

import runpy
import sys
from pathlib import Path
from types import SimpleNamespace

AGENT = "/usr/sbin/fence_azure_arm"


def run_agent(requests: Path) -> None:
    def record(request: str) -> None:
        with requests.open("a") as file:
            print(request, file=file)

    def read_network_state(*_: object) -> str:
        changes = [line for line in requests.read_text().split() if line.endswith("block")]
        return "off" if changes[-1:] == ["block"] else "on"

    running = SimpleNamespace(statuses=[SimpleNamespace(code="PowerState/running")])
    machines = SimpleNamespace(
        list=lambda _group: [SimpleNamespace(name="vapp2")],
        get=lambda *_, **__: SimpleNamespace(instance_view=running),
        begin_power_off=lambda *_, **__: record("power-off"),
        begin_start=lambda *_: record("start"),
    )
    sys.modules["azure_fence"] = SimpleNamespace(
        get_azure_config=lambda _options: SimpleNamespace(RGName="group"),
        get_azure_compute_client=lambda _config: SimpleNamespace(virtual_machines=machines),
        get_azure_network_client=lambda _config: None,
        get_network_state=read_network_state,
        set_network_state=lambda *arguments: record(arguments[-1]),
    )
    runpy.run_path(AGENT, run_name="__main__")


if __name__ == "__main__":
    run_agent(Path(sys.argv.pop(1)))
