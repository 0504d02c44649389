"""Runs the readiness checker on services that are written like the arguments of `standfast service create`."""

import shlex
import subprocess
import sys
from collections.abc import Sequence

from msgspec import json

from standfast.linux.programs import FULL_PATH
from standfast.resources.builtin import DECLARATIONS
from standfast.wire.readiness import (
    CHECKER_MODULE,
    CheckRequest,
    ResourceToCheck,
    ServiceResult,
    ServiceToCheck,
)


def build_service(text: str, name: str = "web") -> ServiceToCheck:
    """Return a service from `TYPE NAME=VALUE... [--resource TYPE ...]`, with the agents' defaults."""
    resources: list[ResourceToCheck] = []
    for kind, *words in map(shlex.split, text.split("--resource")):
        values, agent = {"name": "one"}, ""
        if kind.startswith("ocf:"):
            agent = "/usr/lib/ocf/resource.d" + kind.removeprefix("ocf").replace(":", "/")
        for one in () if agent else DECLARATIONS[kind].parameters:
            inherited = [r.get(one.inherit.rpartition("%")[2]) for r in resources if one.inherit]
            if value := one.default or next(filter(None, inherited), ""):
                values[one.name] = value
        values.update(word.split("=", 1) for word in words if "=" in word)
        if kind == "systemd":
            values.setdefault("unit", values["name"])
        resources.append(
            ResourceToCheck(
                type=kind.replace(":", "."),
                name=values["address" if kind == "ip" else "name"],
                parameters=tuple(values.items()),
                agent=agent,
                agent_directory="/usr/lib/ocf",
            )
        )
    return ServiceToCheck(name=name, resources=tuple(resources))


def build_request(*services: ServiceToCheck) -> CheckRequest:
    """Return a request with the default settings."""
    return CheckRequest(services=services, path=FULL_PATH)


def run_checker(request: CheckRequest, within: Sequence[str] = ()) -> dict[str, ServiceResult]:
    """Return the results by service, in the order of their arrival. `within` precedes the command."""
    command = (*within, sys.executable, "-m", CHECKER_MODULE)
    output = subprocess.check_output(command, input=json.encode(request))
    results = [json.decode(line, type=ServiceResult) for line in output.splitlines()]
    assert sorted(one.name for one in results) == sorted(one.name for one in request.services)
    return {one.name: one for one in results}


def summarize(result: ServiceResult) -> str:
    """Return the verdict and its first cause."""
    return ": ".join((result.readiness.value, *(one.cause for one in result.findings[:1])))
