"""Booted machines whose service `shop` stores a client's files in a directory resource, and in a SQLite database."""

import http.client
import os
import subprocess
import threading
from contextlib import contextmanager, suppress

from tests.corosync import booted
from tests.support.waiting import eventually

from standfast.linux.kernel_calls import call_libc

PATH, ADDRESS = "/var/lib/shop", "10.77.0.150"
WAIT_S = 150
CONF = """<?xml version="1.0"?>
<cluster name="booted" config_version="1">{quorum}<clusternodes>{nodes}</clusternodes><rm>{{services}}</rm></cluster>
"""
SERVICE = f"""<service name="shop" requires="quorum"><ip address="{ADDRESS}/24"/><directory path="{PATH}"/>
<process name="shop" command="/usr/bin/python3 -IS /usr/local/shop.py"/></service>"""
APPLICATION = f"""
import http.server, os, socket, sqlite3
os.chdir("{PATH}")
database = sqlite3.connect("shop.db", isolation_level=None)
database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS log (name)")

class Handler(http.server.BaseHTTPRequestHandler):
    timeout = 2

    def do_PUT(self):
        data = self.rfile.read(int(self.headers["Content-Length"]))
        if len(data) == int(self.headers["Content-Length"]):
            name = self.path[1:]
            os.makedirs(os.path.dirname(name), exist_ok=True)
            with open("upload.tmp", "wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            os.replace("upload.tmp", name)
            database.execute("INSERT INTO log VALUES (?)", (name,))
            self.answer("")

    def do_DELETE(self):
        if os.path.exists(self.path[1:]):
            os.unlink(self.path[1:])
        self.answer("")

    def do_GET(self):
        self.answer(database.execute("PRAGMA integrity_check").fetchone()[0])

    def answer(self, text):
        self.wfile.write(f"HTTP/1.0 200 OK\\r\\n\\r\\n{{socket.gethostname()}} {{text}}".encode())

    def log_message(self, *_):
        pass

class Server(http.server.HTTPServer):
    def server_bind(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)

Server(("", 80), Handler).serve_forever()
"""


class Site:
    def __init__(self, machines):
        self.machines = {machine.name: machine for machine in machines}
        self._switch = machines[0].switch

    def request(self, method, name="", data=None):
        """Return the node and the text of the answer from the service's address, or None."""
        answers = []

        def ask():
            with open(f"/proc/{self._switch}/ns/net") as network:  # noqa: PTH123
                call_libc("setns", network.fileno(), 0)
            connection = http.client.HTTPConnection(ADDRESS, timeout=2)
            with suppress(OSError, http.client.HTTPException):
                connection.request(method, f"/{name}", data)
                answers.append(connection.getresponse().read().decode().split(" ", 1))
            connection.close()

        thread = threading.Thread(target=ask)
        thread.start()
        thread.join()
        return answers[0] if answers and len(answers[0]) == 2 else None

    def await_server(self, *excluded):
        """Return the machine that serves, once it is none of these. Its database must be intact."""
        found = []

        def is_served():
            found[:] = self.request("GET") or ()
            return found and found[0] not in excluded

        eventually(is_served, within_s=WAIT_S)
        assert found[1] == "ok"
        return self.machines[found[0]]

    def await_copies(self):
        """Wait until one node serves, and the status shows every other copy as current."""

        def are_current():
            answer = self.request("GET")
            status = answer and self.machines[answer[0]].run("standfast", "status", "--json").stdout
            return status and status.replace(" ", "").count('"state":"usable"') >= len(self.machines) - 1

        eventually(are_current, within_s=WAIT_S)

    def read_files(self, machine, top=PATH):
        """Return the client's files below a directory, as pairs of name and contents."""
        found = []
        for file in machine.seen(top).glob("**/files/*/*"):
            with suppress(FileNotFoundError):
                found.append(("/".join(file.parts[-3:]), file.read_bytes()))
        return found

    def read_set_aside(self):
        machines = self.machines.values()
        return [
            pair
            for machine in machines
            for pair in self.read_files(machine, "/var/lib/standfast/directories")
        ]

    def set_port(self, machine, *settings):
        """Change a machine's port on the switch, as with `nomaster`."""
        within = ("nsenter", "-t", str(self._switch), "-n", "ip")
        links = subprocess.run((*within, "-br", "link"), capture_output=True, text=True, check=True).stdout
        ports = [line.split("@")[0] for line in links.splitlines() if line.startswith(f"{machine.name}-")]
        subprocess.run((*within, "link", "set", ports[-1], *settings), check=True)

    def signal_all(self, machine, number):
        """Signal every process of a machine, to pause or resume it."""
        own = os.readlink(f"/proc/{machine.init_pid}/ns/pid")  # noqa: PTH115
        for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
            with suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/pid") == own:  # noqa: PTH115
                    os.kill(int(pid), number)


@contextmanager
def open_site(count):
    """Yield a cluster without a fence device, in which only the second node had files to begin with."""
    with booted.some_machines(count) as machines:
        nodes = "".join(f'<clusternode name="vapp{n}" nodeid="{n}"/>' for n in range(1, count + 1))
        conf = CONF.format(quorum='<cman two_node="1" expected_votes="1"/>' * (count == 2), nodes=nodes)
        within = ("nsenter", "-t", str(machines[0].switch), "-n")
        subprocess.run((*within, "ip", "address", "add", "10.77.0.254/24", "dev", "net0"), check=True)
        machines[1].put(f"{PATH}/files/0/first", "first")
        for machine in machines:
            machine.install(SERVICE, conf)
            machine.put("/usr/local/shop.py", APPLICATION)
            machine.power_on()
        yield Site(machines)
