"""Replicated PostgreSQL, set up and operated in Chromium on a corosync lab."""

import json
from pathlib import Path

from tests.console.chromium import running_chromium
from tests.machines.console_site import ONE, WAIT_S, User, open_site
from tests.processes.agents.ocf_cluster import MARKS
from tests.support.waiting import eventually

from standfast.lab.postgresql import create_servers, find_version

pytestmark = MARKS


def test_adoption_switchover_and_reseed(tmp_path: Path) -> None:
    with open_site(nodes=2, postgresql=True) as site, running_chromium(tmp_path) as page:
        create_servers(site.lab)
        admin = User(page, site.url)
        page.sign_in(site.run_console_command("--login"))
        site.api = site.sign_in()
        site.await_members(2)

        def await_primary(node: str) -> None:
            def is_ready() -> bool:
                replicas = site.fetch_cluster()["status"]["replicas"]
                return [(one["primary"], one["failover"]) for one in replicas] == [(node, "safe")]

            eventually(is_ready, within_s=WAIT_S)

        admin.open(f"{ONE}/storage")
        admin.press("Replicate PostgreSQL")
        admin.fill({"node": "vapp1", "replicas": "vapp2", "address": "10.1.4.170"})
        admin.save_screenshots("task adopt form")
        admin.press("Preview")
        admin.see("dialog .output", "vapp2")
        admin.save_screenshots("task adopt plan")
        admin.confirm("Replicate PostgreSQL", within_s=600)
        await_primary("vapp1")
        with admin.count_clicks(4):
            admin.save_screenshots("task replicas overview")
            admin.press("postgresql", ".map")
            admin.press("Switch over")
            admin.confirm("Switch over")
        await_primary("vapp2")
        admin.open(f"{ONE}/services/service:postgresql")
        admin.see("table.copies tr[data-key=vapp1]", "synchronous")
        admin.save_screenshots("task replicas")
        admin.choose_action("vapp1", "Reseed")
        admin.click("[name=oath]")
        marker = f"/var/lib/postgresql/{find_version()}/main/left-by-the-test"
        site.run("vapp1", "touch", marker)
        admin.confirm("Reseed")
        eventually(lambda: site.lab.node("vapp1").run(("test", "-e", marker)).returncode, within_s=WAIT_S)
        await_primary("vapp2")

        move = {"arguments": ["standfast", "service", "move", "postgresql", "vapp1"]}
        for right, status in (("view", 403), ("service_cmd", 200)):
            client = site.api.another()
            grants = {"clusters": {"vmcluster": [right]}}
            client.bearer = site.api.call("/api/tokens", name=right, grants=grants).json["secret"]
            assert client.ask("POST", f"/api{ONE}/run", json.dumps(move).encode()).status == status
        await_primary("vapp1")
