"""Conformance entries for the agents that run an administrator's own programs and units."""

import sys

from tests.contract.agents.conformance.entries_servers import NGINX, hide
from tests.contract.agents.conformance.entry import Entry, Reload
from tests.processes.agents.applications import file

# The worker needs a second to stop, and its master does not wait for it.
PROGRAMS = (
    file("/srv/worker", "#!/bin/sh\ntrap 'sleep 1; exit' TERM\ntouch /tmp/working\nsleep 9999 & wait\n")
    + file("/srv/master", "#!/bin/sh\nsetsid /srv/worker &\nexec sleep 9999\n")
    + "chmod +x /srv/worker /srv/master\n"
)
AWAIT_WORKER = "timeout 30 sh -c 'until rm /tmp/working; do sleep 0.05; done'"
IS_WORKING = "pgrep -x -r R,S,D worker"
INIT_SCRIPT = f"""#!/bin/sh
case $1 in
start) $0 status || {{ /srv/master & echo $! >/run/master.pid; {AWAIT_WORKER}; }} ;;
stop) [ ! -e /run/master.pid ] || kill $(cat /run/master.pid); rm -f /run/master.pid ;;
status) [ -e /run/master.pid ] || exit 3 ;;
esac
"""
WORKER = f"[Service]\nExecStart=/srv/worker\nExecStartPost={AWAIT_WORKER}\n"
SUITE = {
    "suite.target": "[Unit]\nWants=workers.target prepare.service skipped.service\n",
    "workers.target": "[Unit]\nPartOf=suite.target\nWants=worker.service\n",
    "worker.service": f"[Unit]\nPartOf=workers.target\n{WORKER}",
    "prepare.service": "[Unit]\nPartOf=suite.target\n[Service]\nType=oneshot\nExecStart=/bin/true\n",
    "skipped.service": f"[Unit]\nPartOf=suite.target\nConditionPathExists=/absent\n{WORKER}",
}
# Runs the real copier, and gives it the orders of a cluster with one node.
COPIER_ORDERS = """import json, subprocess, sys
command = (sys.executable, "-m", "standfast.node.directories")
copier = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
status = {"phase": "idle", "revision": 0}
while True:
    order = dict(path="/srv/files", source="vapp1", term=1, is_recorded=True, revision=status["revision"])
    order["may_serve"] = status["phase"] == "claiming"
    orders = dict(cluster="one", node="vapp1", key_file="/absent", port=5415, addresses={}, directories=[order])
    print(json.dumps(orders), file=copier.stdin, flush=True)
    status = next(iter(json.loads(copier.stdout.readline())), status)
"""
RELOADING_SERVER = """import http.server, os, shutil, signal, socketserver
os.chdir("/srv/pages")
signal.signal(signal.SIGHUP, lambda *_: shutil.copy("/srv/setting", "."))
socketserver.TCPServer(("127.0.0.1", 8091), http.server.SimpleHTTPRequestHandler).serve_forever()
"""


def describe_units(variant: str, units: dict[str, str], *, fault: str = "", is_long: bool = False) -> Entry:
    """Return an entry for the first of these units."""
    files = "".join(file(f"/etc/systemd/system/{name}", text) for name, text in units.items())
    return Entry(
        type="systemd",
        variant=variant,
        parameters={"unit": next(iter(units))},
        setup=f"{PROGRAMS}{files}systemctl daemon-reload",
        serves=IS_WORKING,
        fault=fault,
        is_long=is_long,
    )


ENTRIES = (
    Entry(type="service", serves="true", is_stateless=True, is_long=True),
    # The daemons check an endpoint. Its agent must not fail a service, even though nothing listens at this port.
    Entry(type="endpoint", parameters={"tcp": "127.0.0.1:9"}, serves="true", is_stateless=True, is_long=True),
    Entry(
        type="process",
        parameters={"command": "/srv/master", "startup_wait": "1"},
        setup=PROGRAMS,
        serves=IS_WORKING,
        fault=hide("/srv"),
    ),
    Entry(
        type="process",
        variant="reload",
        parameters={
            "command": "/usr/bin/python3 /srv/reloading.py",
            "reload_signal": "HUP",
            "startup_wait": "3",
        },
        setup=f"{file('/srv/reloading.py', RELOADING_SERVER)}mkdir -p /srv/pages; echo old >/srv/setting",
        serves="curl -fs 127.0.0.1:8091",
        reload=Reload(
            change="echo new >/srv/setting",
            is_changed="curl -fs 127.0.0.1:8091/setting | grep new",
            invalidate="",
            repair="",
        ),
        is_long=True,
    ),
    Entry(
        type="script",
        parameters={"file": "/usr/local/sbin/master"},
        setup=f"{PROGRAMS}{file('/usr/local/sbin/master', INIT_SCRIPT)}chmod +x /usr/local/sbin/master",
        serves=IS_WORKING,
        fault=hide("/srv"),
    ),
    Entry(
        type="hook",
        parameters={"after_start": "/bin/touch /srv/started", "before_stop": "/bin/rm /srv/started"},
        serves="test -e /srv/started",
        fault=hide("/srv"),
    ),
    Entry(
        type="pointer",
        parameters={
            "targets": "vapp1=here",
            "get_command": "/bin/readlink /srv/target",
            "set_command": "/bin/ln -sfn {target} /srv/target",
        },
        # A stop leaves the target as it is, and only ends its monitoring.
        serves="test -L /srv/target; ls /run/standfast/pointers/*",
        is_long=True,
    ),
    Entry(
        type="directory",
        parameters={"path": "/srv/files"},
        setup=file("/srv/orders.py", COPIER_ORDERS)
        + f"systemd-run {sys.executable} /srv/orders.py\n"
        + "timeout 60 sh -c 'until test -S /run/standfast/directories/socket; do sleep 0.05; done'",
        serves="test -s /srv/files/.standfast-directory; ls /run/standfast/directories/%2F*",
        is_long=True,
    ),
    Entry(
        type="cron",
        parameters={"schedule": "* * * * * *", "command": "/bin/touch /tmp/working", "path": "/srv"},
        serves=f"pgrep -f 'cron[_]runner'; {AWAIT_WORKER}",
        fault=hide("/srv"),
    ),
    Entry(
        type="systemd",
        parameters={"unit": "nginx"},
        serves=NGINX.serves,
        reload=NGINX.reload,
        fault="rm /lib/systemd/system/nginx.service; systemctl daemon-reload",
    ),
    describe_units("target", SUITE),
    describe_units(
        "killmode",
        {"master.service": f"{WORKER.replace('/srv/worker', '/srv/master')}KillMode=process\n"},
        fault="systemctl kill --kill-whom=main --signal=KILL master",
    ),
    describe_units(
        "bound",
        {
            "main.service": "[Unit]\nWants=worker.service\nAfter=worker.service\n[Service]\nExecStart=sleep 9999\n",
            "worker.service": f"[Unit]\nBindsTo=main.service\n{WORKER}",
        },
        is_long=True,
    ),
    describe_units(
        "unneeded",
        {
            "suite.target": "[Unit]\nWants=worker.service\n",
            "worker.service": f"[Unit]\nStopWhenUnneeded=yes\n{WORKER}",
        },
        is_long=True,
    ),
)
