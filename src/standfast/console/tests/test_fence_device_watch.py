"""When the console asks for the state of the fence devices."""

import asyncio

from msgspec.structs import replace

from standfast.console.pages.tests.example_clusters import NOW_MS, WELL
from standfast.console.pages.tests.visitor import RECORDED, ShownClusters, Visitor
from standfast.console.work.fence_device_watch import FenceReportPoller


def test_report_is_refreshed_soon_after_a_change_and_rarely_otherwise(tmp_path, monkeypatch):
    monkeypatch.setitem(RECORDED, "standfast fence check", "fence-check.json")
    visitor, updated_s = Visitor(tmp_path, (WELL,), NOW_MS), []
    console = visitor.console

    class Clusters(ShownClusters):
        def __init__(self):
            self.shown = (WELL,)

        def update_fence_report(self, key, report):
            updated_s.append((visitor.now_ms - NOW_MS) // 1000)

    clusters = Clusters()
    poller = FenceReportPoller(clusters, visitor.commands, console.tasks, console.clock_ms)
    for second in range(0, 370, 2):
        visitor.now_ms = NOW_MS + second * 1000
        if second == 32:
            status = replace(WELL.status, config_version=WELL.status.config_version + 1)
            clusters.shown = (replace(WELL, status=status),)
        asyncio.run(poller.poll_due_clusters())
    assert updated_s == [0, 30, 34, 64, 364]
