"""Simulates the part of Hetzner Cloud's API that assigns a floating IP. Arguments: the address and the token."""

import json
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

FLOATING_IP = {"id": 4711, "type": "ipv4", "ip": "198.51.100.9", "server": None}
ACTION = {"id": 1, "status": "success", "progress": 100}


class RequestHandler(BaseHTTPRequestHandler):
    """Routes the floating IP of server 10N to the lab's node N."""

    def do_GET(self) -> None:
        is_valid = self.headers["Authorization"] == f"Bearer {sys.argv[2]}"
        answer = {"floating_ip": FLOATING_IP, "action": ACTION, "actions": [ACTION]}
        if not is_valid:
            answer = {"error": {"code": "unauthorized", "message": "unable to authenticate"}}
        elif self.path.startswith("/servers/"):
            answer = {"server": {"id": int(self.path.removeprefix("/servers/"))}}
        elif self.path == "/floating_ips/4711/actions/assign":
            server = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["server"]
            subprocess.run(
                ("ip", "route", "replace", "198.51.100.9", "via", f"10.1.4.{server + 100}"), check=True
            )
            FLOATING_IP["server"] = server
        self.send_response(200 if is_valid else 401)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    def do_POST(self) -> None:
        self.do_GET()


if __name__ == "__main__":
    HTTPServer((sys.argv[1], 5000), RequestHandler).serve_forever()
