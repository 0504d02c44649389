"""A command that runs in the background, and that the operator can watch and interrupt."""

import os
import signal
import tempfile
from pathlib import Path

from tests.torture.commands.trial import CommandTrial
from tests.torture.judge import Violation
from tests.torture.trial import RECOVERY_TIMEOUT_S

from standfast.errors import StandfastError
from standfast.lab.remote_command import LOST_POWER


class Terminal:
    """Starts one command on a node, which may lose power at any time."""

    def __init__(self, trial: CommandTrial, text: str, node: str) -> None:
        self.text, self.node = text, node
        self.status: int | None = None
        self._trial = trial
        shared = trial.workload.directory
        descriptor, name = tempfile.mkstemp(prefix="output-", dir=shared)
        self._file = Path(name)
        trial.log(f"{node}# {text}")
        trial.causes.note_command(node, text)
        words = ("sh", "-c", f"PATH={shared}:$PATH PYTHONUNBUFFERED=1 exec {text} </dev/null")
        try:
            machine = trial.nodes.lab.node(node)
            self._command = machine.start(words, stdin=descriptor, stdout=descriptor, stderr=descriptor)
        except StandfastError:
            self.status = LOST_POWER
        finally:
            os.close(descriptor)

    def read_output(self) -> str:
        return self._file.read_text(errors="replace")

    def has_ended(self) -> bool:
        if self.status is None:
            try:
                self.status = self._command.wait(0)
            except TimeoutError:
                return False
            except StandfastError:
                self.status = LOST_POWER
            self._command.close()
        return True

    def interrupt(self) -> None:
        self._trial.log(f"Ctrl-C: {self.text}")
        self._command.signal(signal.SIGINT)

    def await_exit(self) -> bool:
        """Return whether the command has succeeded. Raises Violation if it hangs or crashes."""
        self._trial.watch(RECOVERY_TIMEOUT_S, until=self.has_ended)
        output = self.read_output()
        self._trial.log(f"   {self.text} -> exit {self.status}: {' | '.join(output.splitlines())[-1500:]}")
        if self.status is None:
            raise Violation(f"no answer: {self.text} did not end within {RECOVERY_TIMEOUT_S} s")
        if "Traceback" in output:
            raise Violation(f"traceback: {self.text}")
        assert self.status != 127, output  # a mistake of the test must not pass for a refusal
        assert "usage: " not in output, output
        self._trial.counts["acknowledged"] += not self.status
        return not self.status
