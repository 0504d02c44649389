"""Runs resource agents inside an emulated machine, each in a fork: starting Python takes many seconds there."""

import importlib
import json
import os
import sys
from functools import partial
from pathlib import Path

from standfast.agents.catalogue import get_agent_module
from standfast.agents.contract import run_catching_errors

if __name__ == "__main__":
    while True:
        kind, operation, env = json.loads(Path("/run/request").read_text())
        agent = importlib.import_module(get_agent_module(kind))
        if (pid := os.fork()) == 0:
            output = os.open("/run/output", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
            os.dup2(output, 1)
            os.dup2(output, 2)
            os._exit(run_catching_errors(partial(agent.main, operation, {**os.environ, **env}, sys.stdout)))
        Path("/run/status").write_text(f"{os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])}\n")
