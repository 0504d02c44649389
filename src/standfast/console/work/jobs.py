"""Runs jobs, executing the steps of each stage in parallel. Progress survives a console restart."""

import asyncio
import secrets
from base64 import b64encode
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from standfast.console.accounts.users import Users
from standfast.console.http_errors import ConflictError, NodeError, RequestError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.nodes.connection import AgentAddress, ClientIdentity, connect
from standfast.console.nodes.pairing import PairedNode
from standfast.console.store.database import Database
from standfast.console.store.records import Records
from standfast.console.work.commands import PrefixedOutput, Requester
from standfast.console.work.job import (
    Job,
    JobStep,
    StepAction,
    add_node_to_conf,
    build_initial_conf,
    plan_cluster_creation,
    plan_cluster_removal,
    plan_node_addition,
    plan_node_removal,
    remove_node_from_conf,
)
from standfast.console.work.task import Step, Task, TaskState
from standfast.console.work.tasks import DONE, RunningTask, TaskManager, TaskOutcome
from standfast.wire import ricci
from standfast.wire.control import Acknowledged
from standfast.wire.node_steps import KEY_BYTES, NODES_MAX

FILES_S = 60.0
COMMAND_S = 900.0  # a node that waits for quorum, or for services that stop
CONSOLE = "the console"  # the user name for the console's own requests
ALL = frozenset(ricci.Right)  # a job's steps need more permissions than starting the job does
_SAID_CHARS_MAX = 2000  # of a command that fails, for people

_COMMANDS = {
    StepAction.CHECK: ("standfast", "check", "-"),
    StepAction.ACTIVATE: ("standfast", "apply", "--yes", "-"),
    StepAction.REPLACE: ("standfast", "reconfigure", "--yes", "-"),
    StepAction.START: ("standfast", "up"),
    StepAction.STOP: ("standfast", "down"),
}
_STATUS_MAX = {StepAction.CHECK: 1}  # exit status with which a step has succeeded; 1: there are warnings

A = TypeVar("A")

_STEP_LABELS: dict[str, str] = {
    StepAction.REGISTER: "add to the console",
    StepAction.UNREGISTER: "remove from the console",
}


class JobStepRunner:
    """Runs each job step on its node."""

    def __init__(self, identity: ClientIdentity) -> None:
        """Authenticate to nodes with `identity`."""
        self._identity = identity

    async def run_step(self, job: Job, step: JobStep, progress: RunningTask) -> None:
        """Do one step; raises NodeError."""
        match step.deed:
            case StepAction.WRITE:
                found = ricci.FoundCluster(
                    cluster_conf=job.conf, key=job.key, user=job.account, host=job.host, rights=ALL
                )
                try:
                    await self.send_file_request(step.node, found, Acknowledged)
                except NodeError as failure:
                    if failure.code != "ricci-has-cluster" or not await self._are_conf_and_key_installed(
                        job, step.node
                    ):
                        raise
            case StepAction.CLEAR:
                await self.send_file_request(
                    step.node, ricci.DropCluster(user=job.account, host=job.host, rights=ALL), Acknowledged
                )
            case action:
                reads = action in {StepAction.CHECK, StepAction.ACTIVATE, StepAction.REPLACE}
                call = ricci.RunCommand(
                    arguments=_COMMANDS[action],
                    stdin=job.conf if reads else "",
                    user=job.account,
                    host=job.host,
                    rights=ALL,
                )
                try:
                    await self._run_command(step, call, progress)
                except NodeError:
                    if action not in {
                        StepAction.ACTIVATE,
                        StepAction.REPLACE,
                    } or not await self._is_conf_installed(job, step.node):
                        raise

    async def _is_conf_installed(self, job: Job, node: PairedNode) -> bool:
        """Whether a node has this cluster.conf by now: the step was done before the console was restarted."""
        files = await self.send_file_request(
            node, ricci.ReadFiles(user=CONSOLE, rights=ALL), ricci.ClusterFiles
        )
        return files.cluster_conf == job.conf

    async def _are_conf_and_key_installed(self, job: Job, node: PairedNode) -> bool:
        """Whether a node has exactly these files: this step was done before the console was restarted."""
        files = await self.send_file_request(
            node, ricci.ReadFiles(user=CONSOLE, rights=ALL), ricci.ClusterFiles
        )
        return (files.cluster_conf, files.key) == (job.conf, job.key)

    async def _run_command(self, step: JobStep, call: ricci.RunCommand, progress: RunningTask) -> None:
        connection = await connect(self._identity, step.node.address, step.node.fingerprint)
        said, output = "", PrefixedOutput(progress, f"{step.node.name}: ")
        try:
            async for answer in connection.stream_responses(call, COMMAND_S):
                if isinstance(answer, ricci.Output):
                    said = (said + answer.text)[-_SAID_CHARS_MAX:]
                    await output.print(answer.text, is_error=answer.is_error)
                elif isinstance(answer, ricci.CommandExited) and answer.status > _STATUS_MAX.get(
                    step.deed, 0
                ):
                    because = said.strip() or f"exit status {answer.status}"
                    raise NodeError(f"{step.node.name} could not {step.deed}: {because}", code="step-failed")
        finally:
            await output.flush()
            await connection.close()

    async def send_file_request(self, node: PairedNode, call: ricci.Call, kind: type[A]) -> A:
        """Return a node's one answer to a call about its files; raises NodeError."""
        connection = await connect(self._identity, node.address, node.fingerprint)
        try:
            return await connection.request(call, kind, FILES_S)
        finally:
            await connection.close()


class JobRunner:
    """Starts jobs and resumes those that a restart interrupted."""

    def __init__(
        self, database: Database, clusters: ClusterRegistry, tasks: TaskManager, users: Users
    ) -> None:
        """Store jobs in `database` and report their progress through `tasks`."""
        self._jobs = Records(database, Job)
        self._clusters = clusters
        self._tasks = tasks
        self._users = users
        self._steps = JobStepRunner(clusters.identity)

    def resume_jobs(self) -> None:
        """Resume the jobs that were unfinished when the console last stopped."""
        for job in self._jobs.all().values():
            self._tasks.resume(job.task, partial(self._run_job, job))

    async def create_cluster(
        self, name: str, nodes: Sequence[tuple[AgentAddress, str]], asker: Requester
    ) -> Task:
        """Make a cluster of nodes, each with its address and its code; nothing is written before all are checked.

        Raises RequestError, NodeError, ConflictError.
        """
        if not 0 < len(nodes) <= NODES_MAX:
            raise RequestError(
                f"a cluster needs 1 to {NODES_MAX} nodes, not {len(nodes)}", code="cluster-new"
            )
        found = await self._pair_unassigned_nodes(nodes)
        names = [node.name for node in found]
        if len(set(names)) < len(names):
            raise ConflictError(f"duplicate node names: {', '.join(sorted(names))}", code="cluster-new")
        job = Job(
            account=asker.account,
            host=asker.host,
            name=name,
            conf=build_initial_conf(name, names),
            key=b64encode(secrets.token_bytes(KEY_BYTES)).decode(),
            stages=plan_cluster_creation(found),
        )
        return self._start(f"Create the cluster {name} with {', '.join(names)}", asker, job)

    async def add_node(
        self, cluster: str, address: AgentAddress, code: str, asker: Requester, *, stops: bool = False
    ) -> Task:
        """Add a node to a cluster; `stops`: the whole cluster is stopped for it, and started again.

        Raises RequestError, NodeError, ConflictError.
        """
        stopped = self._require_all_nodes_paired(cluster) if stops else ()
        (node,) = await self._pair_unassigned_nodes([(address, code)])
        member, files = await self._fetch_cluster_files(cluster)
        job = Job(
            account=asker.account,
            host=asker.host,
            name=self._clusters.get(cluster).name,
            cluster=cluster,
            conf=add_node_to_conf(files.cluster_conf, node.name),
            key=files.key,
            stages=plan_node_addition(member, node, stopped),
        )
        return self._start(f"Add the node {node.name}", asker, job)

    async def remove_node(self, cluster: str, name: str, asker: Requester, *, stops: bool = False) -> Task:
        """Remove a node from a cluster for good; `stops` as for `add_node`. Raises NodeError, ConflictError."""
        stopped = (
            [one for one in self._require_all_nodes_paired(cluster) if one.name != name] if stops else []
        )
        kept, picture = self._clusters.get(cluster), self._clusters.get_status(cluster)
        node = next((one for one in kept.nodes if one.name == name), None)
        is_heard = any(one.name == name and one.daemon is not None for one in picture.nodes)
        member, files = await self._fetch_cluster_files(cluster, but=name)
        job = Job(
            account=asker.account,
            host=asker.host,
            name=kept.name,
            cluster=cluster,
            conf=remove_node_from_conf(files.cluster_conf, name, stops=stops),
            stages=plan_node_removal(member, node, stopped, is_heard=is_heard),
        )
        return self._start(f"Remove the node {name}", asker, job)

    async def delete_cluster(self, cluster: str, asker: Requester) -> Task:
        """Stop all nodes of a cluster, and take its files from them; raises ConflictError where one is not paired."""
        kept, nodes = self._clusters.get(cluster), self._require_all_nodes_paired(cluster)
        job = Job(
            account=asker.account,
            host=asker.host,
            name=kept.name,
            cluster=cluster,
            stages=plan_cluster_removal(nodes),
        )
        return self._start(f"Delete the cluster {kept.name}", asker, job)

    def _require_all_nodes_paired(self, cluster: str) -> tuple[PairedNode, ...]:
        """Return all nodes of a cluster; raises ConflictError where the console is not paired with one."""
        kept, picture = self._clusters.get(cluster), self._clusters.get_status(cluster)
        unpaired = sorted({node.name for node in picture.nodes} - {node.name for node in kept.nodes})
        if unpaired:
            raise ConflictError(
                f"not paired with this console: {', '.join(unpaired)}; pair or remove these nodes first",
                code="cluster-end",
            )
        return kept.nodes

    def _start(self, title: str, asker: Requester, job: Job) -> Task:
        return self._tasks.start(
            partial(self._run_job, job),
            cluster=job.cluster,
            title=title,
            account=asker.account,
            host=asker.host,
            token_id=asker.token_id,
            permissions=[ricci.Right.MEMBERSHIP],
        )

    async def _pair_unassigned_nodes(self, nodes: Sequence[tuple[AgentAddress, str]]) -> list[PairedNode]:
        """Pair nodes that belong to no cluster, all at once; raises ConflictError with what is wrong with each."""
        found: dict[int, PairedNode] = {}
        faults: dict[int, str] = {}

        async def meet(place: int, address: AgentAddress, code: str) -> None:
            try:
                node, report = await self._clusters.newcomers.pair_and_fetch_report(address, code)
            except (NodeError, RequestError) as failure:
                faults[place] = str(failure)
                return
            if report.cluster:
                faults[place] = (
                    f"{node.name} belongs to the cluster {report.cluster}; remove it from there first"
                )
            found[place] = node

        async with asyncio.TaskGroup() as tasks:
            for place, (address, code) in enumerate(nodes):
                tasks.create_task(meet(place, address, code))
        if faults:
            told = "; ".join(faults[place] for place in sorted(faults))
            raise ConflictError(
                f"some nodes cannot be used, so nothing was changed: {told}", code="nodes-unfit"
            )
        return [found[place] for place in sorted(found)]

    async def _fetch_cluster_files(
        self, cluster: str, but: str = ""
    ) -> tuple[PairedNode, ricci.ClusterFiles]:
        """Return a member other than `but`, and the files that it has; raises NodeError, ConflictError."""
        kept, picture = self._clusters.get(cluster), self._clusters.get_status(cluster)
        heard = {node.name for node in picture.nodes if node.daemon is ricci.Daemon.RUNNING} - {but}
        members = sorted(
            (node for node in kept.nodes if node.name in heard),
            key=lambda node: (node.name != picture.spokesman, node.name),
        )
        if not members:
            raise ConflictError(
                f"no other running node of {kept.name} is reachable; start or pair one",
                code="cluster-silent",
            )
        call = ricci.ReadFiles(user=CONSOLE, rights=ALL)
        return members[0], await self._steps.send_file_request(members[0], call, ricci.ClusterFiles)

    async def _run_job(self, job: Job, progress: RunningTask) -> TaskOutcome:
        job = replace(job, task=progress.task.id)
        while job.stage < len(job.stages):
            self._jobs.put(job.task, job)
            steps = job.stages[job.stage]
            match steps[0].deed:
                case StepAction.REGISTER:
                    job = replace(job, cluster=self._register_nodes(job))
                    await progress.update(replace(progress.task, cluster=job.cluster))
                    await _publish_step_states(progress, job, TaskState.DONE)
                case StepAction.UNREGISTER:
                    await self._unregister_nodes(job)
                    await _publish_step_states(progress, job, TaskState.DONE)
                case _:
                    if faults := await self._run_stage(job, progress):
                        self._jobs.remove(job.task)
                        return TaskOutcome(TaskState.FAILED, "; ".join(faults))
            job = replace(job, stage=job.stage + 1)
        self._jobs.remove(job.task)
        return DONE

    async def _run_stage(self, job: Job, progress: RunningTask) -> list[str]:
        """Run all steps of a stage and return the errors. Cluster creation is rolled back unless it succeeds everywhere."""
        steps, faults = job.stages[job.stage], dict[str, str]()
        await _publish_step_states(progress, job, TaskState.RUNNING)

        async def do(step: JobStep) -> None:
            try:
                await self._steps.run_step(job, step, progress)
            except NodeError as failure:
                faults[step.node.name] = str(failure)
            state = TaskState.FAILED if step.node.name in faults else TaskState.DONE
            await _publish_step_states(progress, job, state, step, faults.get(step.node.name, ""))

        async with asyncio.TaskGroup() as tasks:
            for step in steps:
                tasks.create_task(do(step))
        if faults:
            await self._roll_back(
                job, [step.node for step in steps if step.node.name not in faults], progress
            )
        return [faults[name] for name in sorted(faults)]

    async def _roll_back(self, job: Job, done: Sequence[PairedNode], progress: RunningTask) -> None:
        """Roll back a failed job: delete a partly created cluster, or restart a node that could not be removed."""
        action = job.stages[job.stage][0].deed
        if action is StepAction.WRITE and not job.cluster:
            back = [JobStep(StepAction.CLEAR, node) for node in done]
        elif action is StepAction.ACTIVATE:
            before = job.stages[job.stage - 1] if job.stage else ()
            back = [JobStep(StepAction.START, step.node) for step in before if step.deed is StepAction.STOP]
        else:
            return
        for step in back:
            with suppress(NodeError):
                await self._steps.run_step(job, step, progress)

    def _register_nodes(self, job: Job) -> str:
        """Register this stage's nodes with their cluster and return the cluster's id."""
        nodes = [step.node for step in job.stages[job.stage]]
        if job.cluster:
            for node in nodes:
                self._clusters.register_node(job.cluster, node)
            return job.cluster
        known = self._clusters.find_by_node_fingerprint(
            nodes[0].fingerprint
        )  # before the console was restarted
        cluster = known or self._clusters.register_cluster(job.name, nodes)
        self._users.grant_cluster(job.account, cluster.id)
        return cluster.id

    async def _unregister_nodes(self, job: Job) -> None:
        """Unregister this stage's nodes, and the cluster together with its last node."""
        nodes = [step.node for step in job.stages[job.stage]]
        left = {node.name for node in self._clusters.get(job.cluster).nodes} - {node.name for node in nodes}
        if left:
            for node in nodes:
                self._clusters.unregister_node(job.cluster, node.name)
            await self._clusters.newcomers.unpair_nodes(nodes)
        else:
            await self._clusters.unregister_cluster(job.cluster)
            self._users.forget_cluster(job.cluster)


async def _publish_step_states(
    progress: RunningTask, job: Job, state: TaskState, only: JobStep | None = None, text: str = ""
) -> None:
    """Publish the state of the current stage's steps, or of the step `only`."""
    before = {(_STEP_LABELS.get(step.what, step.what), step.node): step for step in progress.task.steps}
    steps: list[Step] = []
    for number, stage in enumerate(job.stages):
        for step in stage:
            key = (_STEP_LABELS.get(step.deed, step.deed.value), step.node.name)
            known = before.get(key, Step(what=key[0], node=key[1]))
            is_meant = number == job.stage and only in (None, step)
            steps.append(replace(known, state=state, text=text) if is_meant else known)
    await progress.update(replace(progress.task, steps=tuple(steps)))
