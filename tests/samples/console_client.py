"""Uses a new console as its administrator would. It runs on the lab's client.

Usage: python -m tests.samples.console_client STANDFAST DIRECTORY ADDRESS=CODE...
"""

import subprocess
import sys
from pathlib import Path

from tests.console.browser import Browser, signed_in
from tests.support.waiting import eventually

PASSWORD = "sample-editor-password"


def use_console(admin: Browser, codes: dict[str, str]) -> None:
    """Store one of each kind of record. The receivers of alerts are on this machine, where nothing listens."""

    def call(path: str, **fields: object) -> None:
        answer = admin.call(f"/api/{path}", **fields)
        assert answer.status < 300, answer.text

    for address, code in codes.items():
        call("clusters", address=address, code=code)
    call("users", name="editor", password=PASSWORD, grants={"clusters": {"shop": ["view", "config"]}})
    call("tokens", name="monitoring", days=3650)
    call("clusters/shop/run", arguments=["clusvcadm", "-Z", "mail"])
    eventually(lambda: all(task["state"] != "running" for task in admin.get("/api/tasks").json))
    call("hooks", url="http://127.0.0.1:9/alerts")
    call("mail", host="127.0.0.1", sender="shop@example.com", recipients=["oncall@example.com"])


def main() -> None:
    """Run the console for the length of its use."""
    program, directory, *pairs = sys.argv[1:]
    command = (program, "console", "--listen", "127.0.0.1:8084", "--data", directory)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as console:
        assert console.stdout is not None
        try:
            admin = signed_in(Path(directory), [console.stdout.readline()])
            use_console(admin, dict(pair.split("=") for pair in pairs))
        finally:
            console.terminate()


if __name__ == "__main__":
    main()
