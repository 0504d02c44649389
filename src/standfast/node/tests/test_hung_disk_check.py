"""The search for a full disk does not hold up the recovery of a service whose disk hangs."""

import asyncio

import pytest

from standfast.node.services.disk_space_wait import DISK_CHECK_S_MAX, DiskSpaceWait
from standfast.node.services.walker import WalkResult
from standfast.resources.agent_call import AgentOperation
from standfast.resources.tests.sample import tree_of
from standfast.resources.walk import Failure, Walk, WalkKind

TREE = tree_of(
    '<service name="s"><fs name="data" device="/dev/a" mountpoint="/a"><script name="db" file="/a"/></fs></service>'
)
FAILURE = Failure(key="service:s/fs:data/script:db", operation=AgentOperation.STATUS, exit_code=None, text="")


async def walk_on_hung_disk(_root, transition, cancel):
    await cancel
    return WalkResult(walk=transition[0], ok=False, cancelled=True)


@pytest.mark.system
def test_failed_monitor_is_reported_although_the_disk_never_answers():
    async def handle_failure():
        wait = DiskSpaceWait("service:s", walk_on_hung_disk, lambda *_: "the disk is full", print)
        walked = WalkResult(
            walk=Walk(purpose=WalkKind.STATUS), ok=False, failures=(FAILURE,), text="it timed out"
        )
        async with asyncio.timeout(2 * DISK_CHECK_S_MAX):
            return await wait.handle_failed_check(TREE, walked, asyncio.Future(), 0)

    outcome = asyncio.run(handle_failure())
    assert (outcome.ok, outcome.text) == (False, "it timed out")
