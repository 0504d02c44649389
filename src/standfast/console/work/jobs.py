"""Starts the tasks that act on several nodes. A change of the node list is repeated after a restart, and registered."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from standfast.conf.edit.node_edits import delete_node, find_node, render_initial_conf
from standfast.conf.syntax.parse import parse
from standfast.console.accounts.users import Users
from standfast.console.http_errors import ConflictError, NodeError, NotFoundError, RequestError
from standfast.console.nodes.agent_client import AgentClient
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.nodes.connection import AgentAddress
from standfast.console.nodes.pairing import PairedNode
from standfast.console.store.database import Database
from standfast.console.store.records import Records
from standfast.console.work.commands import Requester
from standfast.console.work.job import REMOVAL_TITLE, JobAction, LegacyJob, MembershipJob, convert_legacy_job
from standfast.console.work.job_operation import publish_step, run_job_operation
from standfast.console.work.task import Step, Task, TaskState
from standfast.console.work.tasks import DONE, RunningTask, TaskManager, TaskOutcome, Work
from standfast.errors import ConfError, StandfastError
from standfast.wire.management import ricci
from standfast.wire.steps.node_steps import LIVE_CHANGE_MARKER, NODES_MAX


class JobRunner:
    """Starts jobs and resumes those that a restart interrupted."""

    def __init__(
        self, database: Database, clusters: ClusterRegistry, tasks: TaskManager, users: Users
    ) -> None:
        """Store jobs in `database` and report their progress through `tasks`."""
        self._jobs = Records(database, MembershipJob)
        self._legacy_jobs = Records(database, LegacyJob)
        self._directory = database.path.parent
        self._clusters = clusters
        self._tasks = tasks
        self._users = users

    def resume_jobs(self) -> None:
        """Resume the jobs that were unfinished when this or an earlier release last stopped."""
        for task, old in self._legacy_jobs.all().items():
            with suppress(NotFoundError):  # its task or cluster is gone
                registered = self._clusters.get(old.cluster).nodes if old.cluster else ()
                self._jobs.put(task, convert_legacy_job(old, self._tasks.get(task).title, registered))
            self._legacy_jobs.remove(task)
        for task, job in self._jobs.all().items():
            self._tasks.resume(task, partial(self._run_job, job))

    async def create_cluster(
        self, name: str, nodes: Sequence[tuple[AgentAddress, str]], asker: Requester
    ) -> Task:
        """Make a cluster of nodes, each with its address and its code. Raises RequestError, NodeError, ConflictError."""
        if not 0 < len(nodes) <= NODES_MAX:
            raise RequestError(
                f"a cluster needs 1 to {NODES_MAX} nodes, not {len(nodes)}", code="cluster-new"
            )
        found = await self._pair_unassigned_nodes(nodes)
        names = [node.name for node in found]
        if len(set(names)) < len(names):
            raise ConflictError(f"duplicate node names: {', '.join(sorted(names))}", code="cluster-new")
        try:
            render_initial_conf(name, names)
        except ConfError as error:
            raise RequestError(str(error), code=error.code) from error
        job = MembershipJob(
            action=JobAction.CREATE,
            account=asker.account,
            host=asker.host,
            name=name,
            nodes=tuple(found),
            coordinator=names[0],
        )
        return self._start(f"Create the cluster {name} with {', '.join(names)}", asker, job)

    async def add_node(
        self,
        cluster: str,
        address: AgentAddress,
        code: str,
        asker: Requester,
        *,
        stops: bool = False,
        links: Sequence[str] = (),
    ) -> Task:
        """Add a node, replace a lost one of its name, or complete its addition. Raises RequestError.

        `stops` allows a stop of the whole cluster if there is no other way.
        """
        registered = self._clusters.get(cluster).nodes
        known = [node for node in registered if node.address == address]
        if None in (await self._fetch_cluster_names(known, asker.account, asker.host)).values():
            known = []  # a new machine has taken the address
        (node,) = known or await self._pair_unassigned_nodes([(address, code)])
        job = replace(
            self._make_job(JobAction.ADD, cluster, self._choose_member(cluster, but=node.name), asker),
            nodes=(*(other for other in registered if other.name != node.name), node),
            node=node.name,
            links=tuple(links),
            stops=stops,
        )
        return self._start(f"Add the node {node.name}", asker, job)

    async def remove_node(
        self, cluster: str, name: str, asker: Requester, *, stops: bool = False, force: bool = False
    ) -> Task:
        """Remove a node, or complete its removal; `stops` as for `add_node`. Raises NodeError, ConflictError."""
        member = self._choose_member(cluster, but=name)
        job = replace(
            self._make_job(JobAction.REMOVE, cluster, member, asker), node=name, stops=stops, force=force
        )
        files = await AgentClient(self._clusters.identity, member, asker.account, asker.host).read_files()
        try:
            document = parse("cluster.conf", files.cluster_conf.encode())
            if find_node(document, name) is not None or all(node.name != name for node in job.nodes):
                delete_node(document, name)
        except ConfError as error:
            raise ConflictError(str(error), code=error.code) from error
        return self._start(f"{REMOVAL_TITLE}{name}", asker, job)

    async def delete_cluster(self, cluster: str, asker: Requester, *, force: bool = False) -> Task:
        """Destroy a cluster. Raises ConflictError if one of its nodes is not paired."""
        kept, picture = self._clusters.get(cluster), self._clusters.get_status(cluster)
        if unpaired := sorted({node.name for node in picture.nodes} - {node.name for node in kept.nodes}):
            raise ConflictError(
                f"not paired with this console: {', '.join(unpaired)}; pair or remove these nodes first",
                code="cluster-end",
            )
        job = replace(self._make_job(JobAction.DESTROY, cluster, kept.nodes[0], asker), force=force)
        return self._start(f"Delete the cluster {kept.name}", asker, job)

    def start_or_stop_cluster(
        self, cluster: str, action: JobAction, asker: Requester, *, force: bool = False
    ) -> Task:
        """Start or stop all reachable nodes; a restart of the console does not repeat this. Raises ConflictError."""
        picture = self._clusters.get_status(cluster)
        reachable = {node.name for node in picture.nodes if node.daemon is not None}
        nodes = tuple(node for node in self._clusters.get(cluster).nodes if node.name in reachable)
        if not nodes:
            raise ConflictError(
                f"no node of {picture.name} is reachable; check that its machines are on",
                code="cluster-silent",
            )
        coordinator = min(nodes, key=lambda node: node.name != picture.spokesman)
        job = replace(self._make_job(action, cluster, coordinator, asker), nodes=nodes, force=force)

        title = f"{action.capitalize()} {picture.name} on all nodes"
        return self._start_task(title, asker, job, partial(self._run_operation, job), ricci.Right.NODE_CMD)

    def _make_job(
        self, action: JobAction, cluster: str, coordinator: PairedNode, asker: Requester
    ) -> MembershipJob:
        return MembershipJob(
            action=action,
            account=asker.account,
            host=asker.host,
            name=self._clusters.get_status(cluster).name,
            cluster=cluster,
            nodes=self._clusters.get(cluster).nodes,
            coordinator=coordinator.name,
        )

    def _start(self, title: str, asker: Requester, job: MembershipJob) -> Task:
        """Start and store a job that changes the node list. Raises ConflictError."""
        task = self._start_task(title, asker, job, partial(self._run_job, job), ricci.Right.MEMBERSHIP)
        self._jobs.put(task.id, job)
        return task

    def _start_task(
        self, title: str, asker: Requester, job: MembershipJob, work: Work, permission: ricci.Right
    ) -> Task:
        """Start a job's task. Raises ConflictError if a stored job is working on one of its nodes."""
        fingerprints = {node.fingerprint for node in job.nodes}
        running = {task.id: task for task in self._tasks.all() if task.state is TaskState.RUNNING}
        for key, other in self._jobs.all().items():
            if key in running and any(node.fingerprint in fingerprints for node in other.nodes):
                raise ConflictError(
                    f'the task "{running[key].title}" is still running; wait for it', code="nodes-unfit"
                )
        return self._tasks.start(
            work,
            cluster=job.cluster,
            title=title,
            account=asker.account,
            host=asker.host,
            token_id=asker.token_id,
            permissions=[permission],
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

    def _choose_member(self, cluster: str, *, but: str) -> PairedNode:
        """Return a paired node with a running daemon, other than `but`. Raises ConflictError."""
        kept, picture = self._clusters.get(cluster), self._clusters.get_status(cluster)
        running = {node.name for node in picture.nodes if node.daemon is ricci.Daemon.RUNNING} - {but}
        if not (members := [node for node in kept.nodes if node.name in running]):
            raise ConflictError(
                f"no other running node of {kept.name} is reachable; start or pair one", code="cluster-silent"
            )
        return min(members, key=lambda node: (node.name != picture.spokesman, node.name))

    async def _fetch_cluster_names(
        self, nodes: Sequence[PairedNode], user: str, host: str
    ) -> dict[str, str | None]:
        """Return the cluster of each node: "" if it has none, and None if it cannot be asked."""
        names: dict[str, str | None] = dict.fromkeys(node.name for node in nodes)

        async def fetch(node: PairedNode) -> None:
            with suppress(NodeError):
                names[node.name] = (
                    await AgentClient(self._clusters.identity, node, user, host).fetch_greeting()
                ).cluster

        async with asyncio.TaskGroup() as tasks:
            for node in nodes:
                tasks.create_task(fetch(node))
        return names

    async def _run_job(self, job: MembershipJob, progress: RunningTask) -> TaskOutcome:
        if job.action is JobAction.DESTROY:  # an earlier attempt may have cleared some nodes
            names = await self._fetch_cluster_names(job.nodes, job.account, job.host)
            job = replace(
                job,
                coordinator=min(names, key=lambda node: (names[node] != job.name, names[node] is not None)),
            )
        outcome = await self._run_operation(job, progress)
        if outcome.state is TaskState.FAILED:
            # Nodes that were not rolled back must be visible, so that the operator can repeat or undo the change.
            names = await self._fetch_cluster_names(_list_new_nodes(job), job.account, job.host)
            self._jobs.remove(progress.task.id)
            if job.name in names.values():
                await self._register_nodes(job, progress)
            return outcome
        self._jobs.remove(progress.task.id)
        if job.action in {JobAction.CREATE, JobAction.ADD}:
            await self._register_nodes(job, progress)
        else:
            await self._unregister_nodes(job, progress)
        return DONE

    async def _run_operation(self, job: MembershipJob, progress: RunningTask) -> TaskOutcome:
        agents = [AgentClient(self._clusters.identity, node, job.account, job.host) for node in job.nodes]
        try:
            await run_job_operation(job, agents, self._get_marker_path(job), progress)
        except StandfastError as error:
            return TaskOutcome(TaskState.FAILED, "\n".join((str(error), *getattr(error, "__notes__", ()))))
        return DONE

    def _get_marker_path(self, job: MembershipJob) -> Path:
        return self._directory / f"{LIVE_CHANGE_MARKER}-{job.cluster}"

    async def _register_nodes(self, job: MembershipJob, progress: RunningTask) -> None:
        nodes = _list_new_nodes(job)
        if job.cluster:
            for node in nodes:
                self._clusters.register_node(job.cluster, node)
        else:
            known = self._clusters.find_by_member(nodes[0].fingerprint)
            cluster = known or self._clusters.register_cluster(job.name, nodes)
            self._users.grant_cluster(job.account, cluster.id)
            await progress.update(replace(progress.task, cluster=cluster.id))
        for node in nodes:
            await publish_step(
                progress, Step(node=node.name, what="add to the console", state=TaskState.DONE)
            )

    async def _unregister_nodes(self, job: MembershipJob, progress: RunningTask) -> None:
        nodes = [node for node in job.nodes if job.action is JobAction.DESTROY or node.name == job.node]
        if job.action is JobAction.DESTROY:
            self._get_marker_path(job).unlink(missing_ok=True)
            await self._clusters.unregister_cluster(job.cluster)
            self._users.forget_cluster(job.cluster)
        else:
            self._clusters.unregister_node(job.cluster, job.node)
            await self._clusters.newcomers.unpair_nodes(nodes)
        for node in nodes:
            await publish_step(
                progress, Step(node=node.name, what="remove from the console", state=TaskState.DONE)
            )


def _list_new_nodes(job: MembershipJob) -> list[PairedNode]:
    """Return the nodes that the job brings into its cluster."""
    if job.action is JobAction.ADD:
        return [node for node in job.nodes if node.name == job.node]
    return list(job.nodes) if job.action is JobAction.CREATE else []
