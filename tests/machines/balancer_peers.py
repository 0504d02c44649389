"""A real server and a client for the load balancer's test: `serve NAME`, or `hold ADDRESS NAME`."""

import sys
import threading
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer


class RequestHandler(BaseHTTPRequestHandler):
    """Answers with the server's name. Its health page fails while /run/NAME.sick exists."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        name = sys.argv[2]
        self.send_response(503 if self.path == "/health" and Path(f"/run/{name}.sick").exists() else 200)
        self.send_header("Content-Length", str(len(name) + 1))
        self.end_headers()
        self.wfile.write(f"{name}\n".encode())


def fetch_name(connection: HTTPConnection) -> str:
    connection.request("GET", "/")
    return connection.getresponse().read().decode().strip()


def hold_connection(address: str, name: str) -> None:
    """Connect until the named server answers, then print its replies on that one connection until an error."""
    connections = [HTTPConnection(address)]
    while fetch_name(connections[-1]) != name:
        connections.append(HTTPConnection(address))
    for other in connections[:-1]:
        other.close()
    connections[-1].auto_open = 0
    while not threading.Event().wait(0.2):
        sys.stdout.write(f"{fetch_name(connections[-1])}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    if sys.argv[1] == "hold":
        hold_connection(*sys.argv[2:])
    for port in (80, 443):
        threading.Thread(target=ThreadingTCPServer(("", port), RequestHandler).serve_forever).start()
    threading.Event().wait()
