"""Runs single resource agents on a machine of the storage lab, for kernel modules that the host may lack."""

import json
import shlex
from pathlib import Path

from standfast.devtools.emulated import storage_lab

# The tests create their own network interfaces, disks and device files.
_PREPARE = """modprobe -r virtio_net; modprobe brd rd_nr=8 rd_size=32768
systemctl stop 'systemd-udevd*'
mkfifo /run/request /run/status
(/opt/standfast/bin/python3 /run/agent_runner.py || poweroff -f) >/dev/console 2>&1 &
"""


class Machine:
    """A root shell and an agent runner in the machine."""

    def __init__(self, machine: storage_lab.Machine) -> None:
        self._machine = machine
        self.shell, self.wait_until = machine.shell, machine.wait_until
        machine.write_file("/run/agent_runner.py", Path(__file__).with_name("agent_runner.py").read_text())
        machine.shell(_PREPARE)

    def run(self, script: str) -> tuple[int, str]:
        """Run a script until a command fails; return its exit status and output."""
        done = self._machine.run(script)
        return done.returncode, done.stdout + done.stderr

    def agent(self, kind: str, operation: str, **given: str) -> tuple[int, str]:
        """Run a resource agent. Names in upper case are environment variables, the others parameters."""
        env = {(f"OCF_RESKEY_{name}" if name.islower() else name): value for name, value in given.items()}
        request = shlex.quote(json.dumps([kind, operation, {"OCF_RESOURCE_INSTANCE": f"{kind}:test", **env}]))
        return self.run(f"echo {request} >/run/request; read s </run/status; cat /run/output; exit $s")

    def succeed(self, kind: str, *operations: str, **given: str) -> str:
        """Run operations of a resource agent that must all succeed, and return their output."""
        output = ""
        for operation in operations:
            status, text = self.agent(kind, operation, **given)
            assert status == 0, f"{operation}: {text}"
            output += text
        return output
