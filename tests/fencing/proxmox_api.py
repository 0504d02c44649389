"""Serves fakepve, an emulator of the Proxmox VE API, with guests whose power is that of a lab's nodes.

It runs on the system's Python. Its argument is a JSON file, which test_fence_recipes.py writes.
"""

import asyncio
import json
import socket
import sys
from pathlib import Path

from fakepve import FakePve
from fakepve.model import FakeVm

SETTINGS = json.loads(Path(sys.argv[1]).read_text())


def ask_power_switch(action, name):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(SETTINGS["power"])
        connection.sendall(f"{action} {name}\n".encode())
        return connection.recv(1024).split()[1]


class PoweredVm(FakeVm):
    """A guest whose status is the power of the node with its name."""

    @property
    def status(self):
        return "running" if ask_power_switch("status", self.name) == b"on" else "stopped"

    @status.setter
    def status(self, status):
        ask_power_switch("on" if status == "running" else "off", self.name)


async def serve():
    api = FakePve(host=SETTINGS["address"])
    api.users[SETTINGS["user"]] = SETTINGS["password"]
    for vmid, name in SETTINGS["guests"].items():
        api.add_node(f"host-{name}")
        api.vms.append(PoweredVm(int(vmid), name, node=f"host-{name}", status="running"))
    for path, privileges in SETTINGS["permissions"].items():
        api.grant(SETTINGS["user"], path, *privileges)
    await api.start(SETTINGS["certificate"], SETTINGS["key"])
    await asyncio.Event().wait()


asyncio.run(serve())
