"""The script with which a diskless node reports the end of its boot."""

import os
import shutil
import subprocess
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.resources import files
from urllib.parse import parse_qs, urlsplit

import pytest

ADDRESS = ("127.16.8.53", 16853)
SCRIPT = files("standfast.boot.image") / "tell_stages.sh"


@pytest.mark.skipif(shutil.which("busybox") is None, reason="busybox is not installed")
def test_node_reports_its_join_until_the_boot_server_accepts_the_report(tmp_path):
    stages = []

    class BusyServer(BaseHTTPRequestHandler):
        def do_GET(self):
            stages.extend(parse_qs(urlsplit(self.path).query)["stage"])
            self.send_response(HTTPStatus.OK if len(stages) > 3 else HTTPStatus.SERVICE_UNAVAILABLE)
            self.end_headers()

    for program in ("cman_tool", "sleep"):
        (tmp_path / program).symlink_to("/bin/true")
    kernel_parameters = {"server": f"http://{ADDRESS[0]}", "node": "vapp1", "image": "1"}
    with HTTPServer(ADDRESS, BusyServer) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        environment = {"PATH": f"{tmp_path}:{os.defpath}", **kernel_parameters}
        subprocess.run(["sh", str(SCRIPT)], env=environment, check=True, timeout=60)
        server.shutdown()
    assert stages == ["started", "joined", "joined", "joined"]
