"""Copies the files of a service's servers from one node to the others that may run the service."""

from fnmatch import fnmatchcase

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult, describe_action
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status
from standfast.operations.services.readiness import CheckServices
from standfast.wire.control.protocol import GetStatus
from standfast.wire.control.readiness import CheckReadiness, ServiceReadiness
from standfast.wire.steps.node_steps import REPLACED_FILES, ExportServerFiles, InstallServerFiles, SiteFile


class CopyPlan(ClusterPlan, frozen=True, kw_only=True):
    """The files, and the nodes on which some of them differ. The `missed` nodes are down."""

    files: tuple[SiteFile, ...] = ()
    targets: tuple[str, ...] = ()
    missed: tuple[str, ...] = ()


class CopyFiles(Struct, frozen=True, kw_only=True):
    """Copy `paths`, or else the files that differ. A certificate brings its key. `source` is a node, or "" for this one."""

    service: ServiceName
    paths: tuple[str, ...] = ()
    source: str = ""

    def plan(self, context: ClusterContext) -> CopyPlan:
        """Compare the nodes' files. Raises StandfastError."""
        check = CheckServices(services=(self.service,))
        rows = check.execute(context, check.plan(context)).services
        if not rows:
            raise StandfastError(
                f"no node has checked {self.service}; see: standfast status", code="request-failed"
            )
        nodes = sorted((*rows[0].ready, *rows[0].not_ready, *rows[0].unknown))
        source = self._choose_source(context, nodes)
        context.access.connect([source])
        files = self._export_files(context, source, rows[0])
        status = extract_status(context.ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        context.access.connect(node.name for node in status.nodes if node.online and node.name in nodes)
        others = context.access.list_reachable(node for node in nodes if node != source)
        step = InstallServerFiles(files, dry_run=True)
        differing = context.access.map(others, lambda node: context.access.run_step(node, step).paths)
        changes = tuple(
            line
            for file in files
            for line in describe_action(
                f"copy /{file.path} from {source} to",
                (node for node in others if f"/{file.path}" in differing[node]),
            )
        )
        name = self.service.removeprefix("service:")
        return CopyPlan(
            summary=f"Replaced files are saved in /{REPLACED_FILES}. To apply the new ones: standfast service reload {name}"
            if changes
            else f"The nodes have the files of {source}",
            changes=changes,
            consequence="replaces those files" if changes else "",
            files=files,
            targets=tuple(node for node in others if differing[node]),
            missed=tuple(node for node in nodes if node not in (source, *others)),
        )

    def execute(self, context: ClusterContext, plan: CopyPlan, /) -> ClusterResult:
        """Write the files. A node that is down must not keep a renewed certificate from the others, so it only warns."""
        context.access.map(
            plan.targets, lambda node: context.access.run_step(node, InstallServerFiles(plan.files))
        )
        context.ask(CheckReadiness(services=(self.service,), is_for_plan=True), timeout_s=ANSWER_S_MAX)
        for node in plan.missed:
            context.reporter.warn(f"{node} is down, and keeps its files; repeat the command when it is back")
        return ClusterResult(plan.summary)

    def _choose_source(self, context: ClusterContext, nodes: list[str]) -> str:
        names = [node.name for node in context.coordinator.read_cluster().nodes]
        source = self.source or next(filter(context.access.is_local, names), "")
        if source not in names:
            raise StandfastError(
                f'"{source}" is not a node; give --from with one of: {", ".join(nodes)}',
                code="request-failed",
            )
        return source

    def _export_files(
        self, context: ClusterContext, source: str, row: ServiceReadiness
    ) -> tuple[SiteFile, ...]:
        # A node that is offline has no differences, so the files of the certificates are always compared.
        accepted = {file.path for file in row.differences if file.is_accepted}
        keys = {
            copy.path: copy.key for copy in row.certificates if copy.node == source and not copy.is_shared
        }
        wanted = self.paths or sorted({*(file.path for file in row.differences), *keys} - accepted)
        paths = (*wanted, *filter(None, map(keys.get, wanted)))
        exported = context.access.run_step(
            source, ExportServerFiles(tuple(p for p in paths if p.startswith("/")))
        )
        files = exported.files.site_files if exported.files else ()
        names = [f"/{file.path}" for file in files]
        for path in paths:
            if not any(name == path or fnmatchcase(name, path) for name in names):
                if self.paths or path not in wanted:
                    raise StandfastError(f"{path} is not a regular file on {source}", code="request-failed")
                context.reporter.warn(
                    f"{path} is not a regular file on {source}; name the files to copy instead"
                )
        return tuple(file for file in files if self.paths or f"/{file.path}" not in accepted)
