"""Eight machines are switched on within a minute, and their boot server has to do with all of them at once."""

import time

import pytest

from standfast.devtools.emulated.boot_site import BootSite

pytestmark = [pytest.mark.lab, pytest.mark.timeout(7200)]


def test_eight_machines_that_are_switched_on_within_a_minute_join_and_nobody_is_fenced(
    eight: BootSite,
) -> None:
    since = time.time()
    for name in eight.nodes:
        eight.lab.switch_on(name)
    assert time.time() - since < 60
    eight.await_boots(*eight.nodes, since=since)
    eight.await_members(*eight.nodes)
    assert eight.list_fenced_nodes("vapp1") == []
    assert {len(eight.list_boots(name)) for name in eight.nodes} == {1}
