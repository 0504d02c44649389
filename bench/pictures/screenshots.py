"""Take the console's screenshots for the manual, on a corosync lab with the default timers.

As root, on an idle machine: .venv/bin/python -m bench.pictures.screenshots [DIRECTORY]
"""

import os
import re
import sys
import tempfile
from math import ceil
from pathlib import Path

from tests.console.chromium import running_chromium
from tests.machines.console_site import ONE, WAIT_S, Site, User, open_site
from tests.support.drills import drill_nodes
from tests.support.waiting import eventually

from standfast.lab.postgresql import create_servers

WIDTH = 1200
MARGIN = 10  # pixels below the last element, fewer than the gap before the next one
SERVICES = """<service name="web">
  <ip address="10.1.4.160/24"/>
  <process name="shop" command="/usr/bin/python3 -m http.server 8080"/>
</service>
<service name="mail"><ip address="10.1.4.161/24"/></service>"""


def main() -> int:
    """Save the screenshots. Return 1 if those of the overview, which shows the load, had to be left out."""
    directory = Path(sys.argv[1]) if sys.argv[1:] else Path(__file__).parents[2] / "docs/images"
    with (
        open_site(nodes=3, postgresql=True) as site,
        tempfile.TemporaryDirectory() as profile,
        running_chromium(Path(profile)) as page,
    ):
        drill_nodes(site.lab, [machine.name for machine in site.lab.layout().machines])
        admin = User(page, site.url)
        page.sign_in(site.run_console_command("--login"))
        site.api = site.sign_in()
        create_services(site)

        admin.open(f"{ONE}/services/service:postgresql")
        admin.see("[data-key=copies] .verdict", "Failover safe")
        admin.see(".top .state", "Healthy")
        save_screenshot(admin, directory / "console-replication.png", "[data-key=copies]")
        admin.open(f"{ONE}/services/service:web")
        admin.press("Move", ".subject")
        admin.see("dialog .effects", "web")
        save_screenshot(admin, directory / "console-move.png", "[data-key=readiness]")

        if os.getloadavg()[0] > 2 * (os.cpu_count() or 1):
            print("the machine is busy, so the overview was left out; run this again when it is idle")
            return 1
        admin.open()
        admin.see(".figure", "Ready")
        admin.await_count(".meter.tone-warn", 0)
        save_screenshot(admin, directory / "console.png", ".map")
        admin.click(".node-card[data-key=vapp1] .what-if")
        admin.see(".forecast", "If vapp1 fails")
        save_screenshot(admin, directory / "console-overview.png", ".map")
    return 0


def create_services(site: Site) -> None:
    """Replace the lab's short token timeout and example service, and replicate PostgreSQL."""
    site.await_members(3)
    text = re.sub(r"<totem [^>]*/>", "", site.run("vapp1", "standfast", "config", "show", "--show-secrets"))
    text = re.sub(r"<service .*</service>", "", text, flags=re.DOTALL).replace("</rm>", f"{SERVICES}</rm>")
    file = site.lab.place.directory / "screenshots.conf"
    file.write_text(text)
    site.run("vapp1", "standfast", "config", "apply", str(file), "--auto-version", "--yes", "--wait")
    create_servers(site.lab)
    options = ("--replicas", "vapp2,vapp3", "--address", "10.1.4.170", "--yes")
    site.run("vapp1", "standfast", "service", "adopt", "postgresql", *options)
    for service, node in (("web", "vapp2"), ("mail", "vapp3")):
        if site.list_owners()[service] != node:
            site.run("vapp1", "standfast", "service", "move", service, node, "--yes", "--wait")
    site.run("vapp1", "standfast", "fence", "check")
    eventually(lambda: site.list_owners().get("mail") == "vapp3", within_s=WAIT_S)


def save_screenshot(admin: User, path: Path, last: str) -> None:
    """Save the page from its top to the end of the element `last`."""
    page = admin.page
    admin.await_count("[aria-busy]", 0)
    page.show(WIDTH, 900)
    bottom = page.run(f"scrollTo(0, 0), document.querySelector('{last}').getBoundingClientRect().bottom")
    page.show(WIDTH, ceil(bottom) + MARGIN)
    page.picture(path, is_whole=False)


if __name__ == "__main__":
    sys.exit(main())
