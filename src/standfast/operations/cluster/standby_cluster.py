"""Changes the role of a site: makes a replicated PostgreSQL database follow an upstream, or promotes a standby cluster.

cluster/replicas/standby_cluster.py explains why a planned switch of sites loses nothing.
"""

import time
from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.postgresql_edits import set_upstream
from standfast.conf.edit.resource_edits import find_definition
from standfast.conf.edit.service_edits import list_services
from standfast.conf.instances import make_primary_name
from standfast.conf.syntax.values import read_integer
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.linux.waiting import poll, repeat_until
from standfast.operations.cluster import replacement
from standfast.operations.cluster import upstream_checks as checks
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult
from standfast.operations.cluster.replica_progress import fetch_service_status, wait_for_standbys
from standfast.operations.config.change import ChangeConfig, Edit
from standfast.operations.services.replicas import ChangeCopy, fetch_replicated_clones
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.replicas import ReplicaAction, ReplicaStatus
from standfast.wire.postgresql_names import SITE_PREFIX
from standfast.wire.replica_agent import ReplicaReport, ReplicaState, Upstream
from standfast.wire.replica_logs import contains_log, has_final_position
from standfast.wire.replica_slots import describe_losses
from standfast.wire.steps.replacements import DataAction, ReplaceData, describe_journal, find_journal
from standfast.wire.upstream_sites import HostFacts, HostRole, find_primary, is_outdated

PROOF_S_MAX = 20.0  # for the upstream's election, and for its last WAL to arrive
ROLE_CHANGE_S_MAX = 300.0
RECHECK_S = 0.5  # the upstream is asked again if the operator has taken longer to confirm
POLL_S = 0.1

_REBUILDING = (ReplicaState.SEEDING, ReplicaState.REWINDING)


class Site(Struct, frozen=True, kw_only=True):
    """A replicated PostgreSQL database in this cluster. `node` is the one that queries the servers of both sites."""

    clone: ReplicaStatus
    parameters: dict[str, str]  # of its resource, including the password
    upstream: Upstream  # without hosts, unless it is a standby cluster
    node: str
    absent_nodes: tuple[str, ...]  # whose copies are not running

    @property
    def service(self) -> ServiceName:
        """The clone's full name."""
        return ServiceName(self.clone.service)

    @property
    def name(self) -> str:
        """The clone's name in commands."""
        return self.clone.service.removeprefix("service:")


class FollowPlan(ClusterPlan, frozen=True, kw_only=True):
    """The upstream's identity, and its primary unless it is still a standby."""

    site: Site
    identity: str
    primary: HostFacts | None
    is_followable: bool  # the copies need no reseed


class PromotionPlan(ClusterPlan, frozen=True, kw_only=True):
    """The most advanced copy, or None if the site is active already."""

    site: Site
    best: HostFacts | None = None
    checked_s: float = 0.0  # when the upstream was asked, on the monotonic clock


class FollowUpstream(Struct, frozen=True, kw_only=True):
    """Make a database a standby cluster of `upstream`. Its primary, if it has one, is demoted."""

    service: ServiceName
    upstream: Upstream

    def plan(self, context: ClusterContext) -> FollowPlan:
        """Check that the upstream has this database, and predict which writes this site would lose."""
        site = _open_site(context, self.service)
        hosts, copies = _inspect_sites(context, site, self.upstream)
        checks.require_upstream(
            hosts, site.clone.identity, max((facts.version for facts in copies), default=0)
        )
        for warning in checks.list_upstream_warnings(hosts):
            context.reporter.warn(warning)
        primary, best = find_primary(hosts), checks.find_most_advanced(copies)
        if site.clone.primary and not primary:
            _require_follower(site, hosts, best)
        identity = primary.identity if primary else site.clone.identity
        if not identity:
            raise _refuse(f"{site.name} has never had a primary; see: standfast replica status")
        is_followable = not primary or (
            identity == site.clone.identity and not (best and is_outdated(primary, best.history))
        )
        if not is_followable:
            context.reporter.warn(
                f"each copy keeps its data until you run: standfast replica reseed {site.name} NODE"
            )
        names = ", ".join(self.upstream.hosts)
        changes = [f"demote the primary on {site.clone.primary}"] if site.clone.primary else []
        if (self.upstream, identity) != (site.upstream, site.clone.identity):
            changes.append(
                f"let the copies of {site.name} follow the primary among {names}, and rewind them if necessary"
            )
        return FollowPlan(
            summary=f"{site.name} is a standby cluster of {names}",
            changes=tuple(changes),
            consequence="ends all writes at this site" if site.clone.primary else "",
            losses=tuple(
                Loss(site.service, text) for text in _iter_follow_losses(site, primary, copies) if changes
            ),
            site=site,
            identity=identity,
            primary=primary,
            is_followable=is_followable,
        )

    def execute(self, context: ClusterContext, plan: FollowPlan) -> ClusterResult:
        """Set the upstream, and wait for the demotion. If the upstream has a primary, also wait for the copies."""
        site, upstream = plan.site, self.upstream
        _submit(
            context, lambda conf: set_upstream(conf, site.name, upstream.hosts, upstream.port, plan.identity)
        )
        role = make_primary_name(site.service)
        for _ in poll(ROLE_CHANGE_S_MAX, POLL_S):
            if not any(
                row.name == role and row.owner for row in fetch_service_status(context).services or ()
            ):
                break
        else:
            raise _refuse(f"the primary has not been demoted yet; see: standfast why {site.name}")
        if plan.primary is None:
            return ClusterResult(
                f"{plan.summary}; at the site that is to be active, run: standfast replica promote --site"
            )
        if plan.is_followable:
            wait_for_standbys(context, site.name, (), absent=site.absent_nodes)
        return ClusterResult(plan.summary)


class PromoteSite(Struct, frozen=True, kw_only=True):
    """Make a standby cluster the active site. With `force`, the operator accepts that this may lose writes."""

    service: ServiceName
    force: bool = False

    def plan(self, context: ClusterContext) -> PromotionPlan:
        """Refuse while the upstream has a primary, and predict a loss unless a copy has all that the upstream wrote."""
        site = _open_site(context, self.service)
        summary = f"{site.name} is the active site"
        if not site.upstream.hosts:
            return PromotionPlan(summary=summary, site=site)

        def is_decided(found: tuple[checks.Hosts, checks.Hosts]) -> bool:
            hosts, best = checks.select_answers(found[0]), checks.find_most_advanced(found[1])
            if best is None or find_primary(hosts) or not checks.describe_missing_proof(hosts, best):
                return True
            return all(facts.role is HostRole.STANDBY and self.force for facts in hosts)

        hosts, copies = repeat_until(
            lambda: _inspect_sites(context, site, site.upstream), is_decided, PROOF_S_MAX, POLL_S
        )
        checked_s = time.monotonic()
        _require_no_primary(hosts)
        if (best := checks.find_most_advanced(copies)) is None:
            raise _refuse(f"no copy of {site.name} is ready for a promotion; see: standfast replica status")
        changes = [f"stop following {', '.join(site.upstream.hosts)}", "promote the most advanced copy"]
        losses: tuple[Loss, ...] = ()
        if doubt := checks.describe_missing_proof(hosts, best):
            _require_no_contact(context, site)
            commit = best.last_commit and f" (last transaction: {best.last_commit})"
            end = f"the WAL on {best.host} ends at {checks.format_end(best)}{commit}"
            text = f"{doubt}; {end}, and any later write would be lost"
            losses = (Loss(site.service, text),)
            changes.append(
                "from now on, keep all clients off the upstream until you have run there: standfast replica follow"
            )
        else:
            changes.append(
                f"lose no write: {best.host} has all WAL of the upstream, up to {checks.format_end(best)}"
            )
        return PromotionPlan(
            summary=summary,
            changes=tuple(changes),
            consequence="makes this site writable",
            losses=losses,
            site=site,
            best=best,
            checked_s=checked_s,
        )

    def execute(self, context: ClusterContext, plan: PromotionPlan) -> ClusterResult:
        """Remove the upstream, and wait for a primary. The election is forced if it waits for other copies."""
        site, best = plan.site, plan.best
        if best is None:
            return ClusterResult(plan.summary)
        if time.monotonic() - plan.checked_s > RECHECK_S:
            hosts, _ = _inspect_sites(context, site, site.upstream, with_copies=False)
            _require_no_primary(hosts)
            if not plan.losses and (doubt := checks.describe_missing_proof(hosts, best)):
                raise _refuse(f"{doubt}; nothing was changed; see: standfast replica status")
        _submit(context, lambda conf: set_upstream(conf, site.name))
        clone = site.clone
        for _ in poll(ROLE_CHANGE_S_MAX, POLL_S):
            (clone,) = fetch_replicated_clones(context.ask, site.service)
            if clone.primary:
                return ClusterResult(f"{plan.summary}, with the primary on {clone.primary}")
            if clone.needs_force:
                self._force_election(context, clone, best)
        raise _refuse(f"{site.name} follows no upstream, but has no primary yet: {clone.text}")

    def _force_election(self, context: ClusterContext, clone: ReplicaStatus, best: HostFacts) -> None:
        """Choose the most advanced copy that is present. Without `force`, it must contain the one that was proven."""
        reports = {
            copy.node: copy.report for copy in clone.copies if copy.report and has_final_position(copy.report)
        }
        node = max(
            reports,
            key=lambda name: (int(reports[name].history[-1].name), reports[name].position),
            default="",
        )
        command = (
            f"standfast replica promote {clone.service.removeprefix('service:')} {node or 'NODE'} --force"
        )
        is_proven = node and not clone.has_own_writes and contains_log(reports[node], best.log)
        if not (is_proven or (node and self.force)):
            raise _refuse(f"{clone.text}; if those data will not return, run: {command}")
        request = ChangeCopy(action=ReplicaAction.FORCE, service=self.service, node=node)
        try:
            request.execute(context, request.plan(context))
        except StandfastError as error:
            if fetch_replicated_clones(context.ask, self.service)[
                0
            ].needs_force:  # or else it has become needless
                error.add_note(
                    f"the upstream is no longer followed; to complete the promotion, run: {command}"
                )
                raise


def _open_site(context: ClusterContext, service: ServiceName) -> Site:
    """Read a database's state. Unlike a restore, a change of its role needs access to only one node."""
    (clone,) = fetch_replicated_clones(context.ask, service)
    status, document = fetch_service_status(context), context.coordinator.read_config()
    replacement.require_managed(status, clone.service)
    if (journal := find_journal(status, clone)) and not journal.is_finished:
        raise _refuse("; ".join(describe_journal(journal, clone)))
    resource = find_definition(document, replacement.find_resource(document, clone.service)).element
    running = {copy.node for copy in clone.copies if copy.report}
    nodes = sorted(
        (node for node in status.nodes if node.online and node.name in running), key=lambda n: not n.local
    )
    if not nodes:
        raise _refuse(f"no copy of {clone.service} is running; see: standfast status")
    context.access.connect([nodes[0].name])
    port = list_services(document)[clone.service.removeprefix("service:")].parent.get("upstream_port")
    return Site(
        clone=clone,
        parameters=dict(resource.attributes),
        upstream=Upstream(hosts=clone.upstream, port=read_integer(port or "") or 0),
        node=nodes[0].name,
        absent_nodes=tuple(
            copy.node for copy in clone.copies if copy.node not in {node.name for node in nodes}
        ),
    )


def _inspect_sites(
    context: ClusterContext, site: Site, upstream: Upstream, *, with_copies: bool = True
) -> tuple[checks.Hosts, checks.Hosts]:
    """Query the upstream's hosts and this site's usable copies, whose reports may be some seconds old."""
    copies = tuple(
        copy.node
        for copy in site.clone.copies
        if with_copies and copy.report and copy.node not in site.absent_nodes
        if copy.report.identity == site.clone.identity and copy.report.state not in _REBUILDING
    )
    step = ReplaceData(
        action=DataAction.INSPECT_SITES, parameters=site.parameters, upstream=upstream, copies=copies
    )
    hosts = replacement.run_step(context, site.node, step).hosts
    return hosts[: len(upstream.hosts)], hosts[len(upstream.hosts) :]


def _require_follower(site: Site, hosts: checks.Hosts, own: HostFacts | None) -> None:
    """Refuse to demote the only primary unless the other site is on its timeline, and so can be promoted next."""
    if own is None or not any(facts.history == own.history for facts in hosts):
        raise _refuse(
            f"the upstream has no primary, and none of its hosts follows the one on {site.clone.primary}; "
            "at that site, see: standfast replica status"
        )


def _iter_follow_losses(site: Site, primary: HostFacts | None, copies: checks.Hosts) -> Iterator[str]:
    """Yield what this site has, and would not have after it has followed the upstream."""
    own = next(
        (copy.report for copy in site.clone.copies if copy.is_primary and copy.report), ReplicaReport()
    )
    foreign = tuple(slot for slot in own.slots if not slot.startswith(SITE_PREFIX))
    if lost := describe_losses(replace(own, slots=foreign), [ReplicaReport()]):
        yield lost
    if primary is None or not site.clone.has_own_writes:
        return
    answers = checks.select_answers(copies)
    if (
        site.clone.primary
        or site.absent_nodes
        or not answers
        or not all(contains_log(primary.log, facts.log) for facts in answers)
    ):
        yield f"every write of {site.name} that the primary on {primary.host} lacks would be lost"


def _require_no_primary(hosts: checks.Hosts) -> None:
    if primary := find_primary(hosts):
        raise _refuse_second_primary(primary.host)


def _require_no_contact(context: ClusterContext, site: Site) -> None:
    """Refuse if another node still reaches the upstream's primary, although the one that has asked does not."""

    def find_contact() -> str:
        (clone,) = fetch_replicated_clones(context.ask, site.service)
        reports = (copy.report for copy in clone.copies if copy.report and copy.node not in site.absent_nodes)
        return next((report.upstream.host for report in reports if report.upstream), "")

    if host := repeat_until(find_contact, lambda found: not found, PROOF_S_MAX, POLL_S):
        raise _refuse_second_primary(host)


def _refuse_second_primary(host: str) -> StandfastError:
    return _refuse(
        f"{host} answers as a primary; first stop it, or run at its site: standfast replica follow"
    )


def _submit(context: ClusterContext, edit: Edit) -> None:
    """Activate an edit whose effects and losses the operation's own plan has shown."""
    operation = ChangeConfig(edit=edit, force=True, review=lambda _: None)
    operation.execute(context, operation.plan(context))


def _refuse(text: str) -> StandfastError:
    return StandfastError(text, code="request-failed")
