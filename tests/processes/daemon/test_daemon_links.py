"""A link that goes down under a service's address, and an address that is gone, are noticed at once."""

import shutil
import subprocess
import sys

import pytest

from standfast.node.services.linkwatch import is_affected_by_link_change
from standfast.resources.resource import ResourceKey, ResourceNode

pytestmark = pytest.mark.lab

NAMESPACE = ("unshare", "--user", "--map-root-user", "--net")

WATCH = """
import asyncio, subprocess
from standfast.node.services.linkwatch import LinkWatch

async def main():
    told = asyncio.Queue()
    watch = LinkWatch(told.put_nowait)
    watch.start()
    async with asyncio.timeout(10):
        for words in ("link set lo up", "address del 10.1.4.150/32 dev lo", "address del fd00::150/128 dev lo"):
            subprocess.run(["ip", *words.split()], check=True)
            print(await told.get())
    watch.close()

asyncio.run(main())
"""


ADDRESSES = "ip address add 10.1.4.150/32 dev lo; ip address add fd00::150/128 dev lo"


def test_change_of_a_link_and_the_end_of_an_address_are_reported() -> None:
    if shutil.which("ip") is None or subprocess.run([*NAMESPACE, "true"], check=False).returncode:
        pytest.skip("no network namespace can be made here")
    done = subprocess.run(
        [*NAMESPACE, "sh", "-ec", f'{ADDRESSES}; exec "$0" -c "$1"', sys.executable, WATCH],
        capture_output=True,
        check=True,
        text=True,
        timeout=30,
    )
    assert done.stdout == "None\nfrozenset({'10.1.4.150'})\nfrozenset({'fd00::150'})\n"


def test_routes_are_looked_at_whatever_address_is_gone() -> None:
    """What a gateway is reached by stands in no cluster.conf."""
    gone = frozenset({"10.1.4.201"})
    asked = [
        is_affected_by_link_change(
            gone, ResourceNode(key=ResourceKey(f"{kind}:{name}"), type=kind, name=name)
        )
        for kind, name in (("route", "office"), ("ip", "10.1.4.150/24"), ("ip", "10.1.4.201"), ("fs", "data"))
    ]
    assert asked == [True, False, True, False]
