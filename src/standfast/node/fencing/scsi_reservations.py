"""Verifies a fencing by SCSI reservations (fence_scsi and fence_mpath).

The agents report success whenever the victim's key is absent. But a disk without a reservation has no keys and accepts
everybody's writes, as after a failed unfencing or a restart of the target.
Source: fence-agents 4.12.1 and later, sg_persist(8), mpathpersist(8).
"""

import asyncio
import re
import shlex
import shutil

from standfast.conf.fencing.fence_effects import OffProof, get_fence_effect
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.model import FenceStep
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog

_READ_MS_MAX = 30_000
_RESERVATION_READERS = {
    OffProof.SCSI_RESERVATION: (
        "sg_persist",
        ("--no-inquiry", "--in", "--readonly", "--read-reservation", "-d"),
    ),
    OffProof.MULTIPATH_RESERVATION: ("mpathpersist", ("--in", "--read-reservation", "-d")),
}
_LIST_VOLUMES = ("--nolocking", "--noheadings", "--options", "vg_attr,pv_name")  # locks wait for this fencing
_SHARED_VOLUME = re.compile(r"^ *\S{5}[cs] +(/\S+) *$", re.MULTILINE)
_HOLDER = re.compile(r"\bkey *= *0x", re.IGNORECASE)


async def find_unreserved_disk(
    step: FenceStep, executor: AgentExecutor, catalog: FenceAgentCatalog, cancel: asyncio.Future[None]
) -> str:
    """Return why a disk of the device may accept writes without a key; "" if none does, or for other agents."""
    if (reader := _RESERVATION_READERS.get(get_fence_effect(step).proof)) is None:
        return ""
    given = {normalize_option_name(name): value.strip() for name, value in step.arguments}

    async def run_tool(name: str, *arguments: str) -> str | None:
        """Return the output of a tool, run as the agent's option NAME_path says; None if it fails."""
        try:
            program, *options = shlex.split(given.get(f"{name}_path") or name)
        except ValueError:
            return None
        command = AgentCommand(
            program=shutil.which(program, path=catalog.path) or f"/usr/bin/{program}",
            arguments=(*options, *arguments),
            environment=catalog.environment,
            timeout_ms=_READ_MS_MAX,
            record="fence.scsi",
        )
        outcome = await executor.run(command, cancel)
        return outcome.output if outcome.exit_code == 0 else None

    # Without `devices`, fence_scsi uses the disks of all shared volume groups.
    disks = re.findall(r"[^\s,]+", given.get("devices", "")) or _SHARED_VOLUME.findall(
        await run_tool("vgs", *_LIST_VOLUMES) or ""
    )
    if not disks:
        return "vgs lists no shared disk whose reservation could be checked; list the disks in devices"
    tool, arguments = reader
    for disk in disks:
        if (reservation := await run_tool(tool, *arguments, disk)) is None:
            return f"{tool} cannot read the reservation of {disk}"
        if not _HOLDER.search(reservation):
            return f"{disk} has no reservation, so the node can still write; run on all other nodes: standfast fence unfence"
    return ""
