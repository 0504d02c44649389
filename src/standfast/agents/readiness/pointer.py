"""Checks that this node could take over a pointer, so that an expired credential is found before a failover."""

import shlex

from standfast.agents.network.pointer_drivers import ProviderError, create_driver, require_target
from standfast.agents.readiness.inspection import Inspection
from standfast.agents.readiness.programs import require_program
from standfast.linux.waiting import retry

_RETRY_S = 2.0  # a single rejected request is not a verdict


def check_pointer(check: Inspection) -> None:
    """Check the node's target, the programs and the credentials of a `pointer` resource."""
    env, request = check.build_agent_environment(), check.batch.request
    programs = [shlex.split(text)[0] for text in map(check.get, ("get_command", "set_command")) if text]
    files = filter(None, map(check.get, ("key_file", "environment_file")))
    try:
        if request.nodename:
            require_target(env, request.nodename)
        if not all(map(check.require_file, files)) or not all(
            require_program(check, path) for path in programs
        ):
            return
        driver, limit_s = create_driver(env), 0 if request.is_proposal else _RETRY_S  # a plan cannot wait
        retry(driver.check_access, lambda error: isinstance(error, ProviderError), limit_s, _RETRY_S)
    except ProviderError as error:
        check.report_fault(f'pointer "{check.resource.name}": {error}', error.remedy)
