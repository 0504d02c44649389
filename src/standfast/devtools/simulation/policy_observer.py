"""Records what the rules about clones and constraints need besides agent calls, and checks the final placement."""

from collections.abc import Collection
from itertools import product

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.entry import Decision
from standfast.cluster.participant_effects import Effect, Send
from standfast.cluster.proposal import Kill
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.config.policy_configs import HEALTH, format_policy
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.rules.final_placement import FinalPlacement
from standfast.devtools.simulation.rules.instances import make_score_name
from standfast.devtools.simulation.rules.interruptions import find_failure
from standfast.devtools.simulation.timeline import Timeline
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import Migrate, Start, Stop
from standfast.wire.reasons import EXPULSIONS

STABLE_MS = 15_000  # without a start or stop; longer than the retry of a promotion


class PolicyObserver:
    """Adds the daemons' decisions, configurations and membership to the chronicle."""

    def __init__(self, time: Timeline, chronicle: list[steps.Step], *, has_health_checks: bool) -> None:
        self._has_health_checks = has_health_checks
        self._time = time
        self._chronicle = chronicle
        self._active: set[Daemon] = set()
        self._configs: dict[Daemon, Cluster] = {}
        self._last_decision = (0, "")
        self._failed: set[tuple[ServiceName, NodeId]] = set()
        self._chosen: dict[ServiceName, NodeId] = {}  # the instances whose node an operator has named
        self._names: set[ServiceName] = set()  # of the configured services, at the last step seen
        self._without_primaries: set[ServiceName] = set()  # clones, at the last step seen
        self._standalone: set[tuple[ServiceName, NodeId]] = set()  # not started since they got primaries
        self._seen = 0  # steps of the chronicle that `_failed` and `_standalone` cover

    def observe_step(self, nodeid: NodeId, daemon: Daemon, effects: tuple[Effect, ...]) -> None:
        """Record a step of a daemon's core, before its effects are performed."""
        session, now_ms = daemon.participant.session, self._time.now_ms
        if (state := session.state) is None:
            self._record_membership(nodeid, daemon, is_active=False)
            return
        if self._configs.get(daemon) is not state.config:
            if self._time.keep_log and state.config not in self._configs.values():
                self._time.log_line(f"version {state.config.config_version}: {format_policy(state.config)}")
            self._configs[daemon] = state.config
            self._chronicle.append(steps.PolicyActivated(now_ms, state.config))
        member = state.member(nodeid)
        is_member = member is not None and (member.status, member.incarnation) == (
            MemberStatus.ONLINE,
            daemon.incarnation,
        )
        is_active = is_member and session.quorate is not False and not session.evicted
        self._record_membership(nodeid, daemon, is_active=is_active)
        for effect in effects:
            if isinstance(effect, Send) and isinstance(effect.entry, Decision):
                for proposal in effect.entry.proposals:
                    if isinstance(proposal, Start | Stop | Migrate):
                        self._record_decision(proposal, state)
                    elif (
                        isinstance(proposal, Kill)
                        and proposal.because.code in EXPULSIONS
                        and (name := proposal.because.arguments.get("service"))
                    ):
                        self._chronicle.append(
                            steps.NodeExpelled(now_ms, proposal.nodeid, ServiceName(str(name)))
                        )

    def _record_membership(self, nodeid: NodeId, daemon: Daemon, *, is_active: bool) -> None:
        if is_active != (daemon in self._active):
            self._active ^= {daemon}
            self._time.log_line(f"node{nodeid} is {'' if is_active else 'not '}a quorate member")
            self._chronicle.append(steps.MembershipChanged(self._time.now_ms, nodeid, is_active))

    def list_convergence_violations(self, state: ClusterState, machines: Collection[Machine]) -> list[str]:
        """Return what is wrong with the placement in a complete cluster."""
        at_ms, service = self._last_decision
        if self._time.now_ms - at_ms < STABLE_MS:
            return [f"L6 {service} is still being started or stopped"]
        return [
            *(
                f"L5 {HEALTH} of {m.name} is outdated"
                for m in machines
                if self._has_health_checks and _read_attributes(state, m.nodeid).get(HEALTH) != m.health
            ),
            *self.read_placement(state, machines).iter_violations(),
        ]

    def read_placement(self, state: ClusterState, machines: Collection[Machine]) -> FinalPlacement:
        """Return what runs on the machines, for the rules about placement."""
        attributes = {machine.nodeid: _read_attributes(state, machine.nodeid) for machine in machines}
        for service in (s for s in state.config.rm.services if s.clone and s.clone.primaries):
            for machine in machines:  # an agent that is asked as a promotable one reports this score
                if machine.score is not None:
                    attributes[machine.nodeid].setdefault(make_score_name(service), machine.score)
        running = {machine.nodeid: (*machine.services, *machine.roles) for machine in machines}
        self._collect_failures()
        self._collect_standalone_copies()
        self._seen = len(self._chronicle)
        return FinalPlacement(
            state,
            running,
            attributes,
            self._failed,
            {(get_configured_name(name), n) for name, n in self._chosen.items()},
            standalone=self._standalone,
        )

    def _collect_failures(self) -> None:
        """Add the failures in the new steps of the chronicle. Those of a removed service may follow it to a new name."""
        for step in self._chronicle[self._seen :]:
            if key := find_failure(step):
                self._failed.add((get_configured_name(key[0]), key[1]))
            elif isinstance(step, steps.PolicyActivated):
                old, self._names = self._names, {service.name for service in step.config.rm.services}
                nodes = {nodeid for name, nodeid in self._failed if name in old - self._names}
                self._failed.update(product(self._names - old, nodes))

    def _collect_standalone_copies(self) -> None:
        """Track, in the new steps of the chronicle, the copies that have not started since their clone got primaries."""
        for step in self._chronicle[self._seen :]:
            if isinstance(step, steps.AgentCalled) and step.starts:
                self._standalone.discard((get_configured_name(step.service), step.nodeid))
            elif isinstance(step, steps.PolicyActivated):
                clones = {s.name: s.clone.primaries for s in step.config.rm.services if s.clone}
                promotable = (name for name in self._without_primaries if clones.get(name))
                self._standalone.update(product(promotable, (node.nodeid for node in step.config.nodes)))
                self._without_primaries = {name for name, primaries in clones.items() if not primaries}

    def _record_decision(self, proposal: Start | Stop | Migrate, state: ClusterState) -> None:
        now_ms, name = self._last_decision = self._time.now_ms, proposal.service
        if not isinstance(proposal, Stop):
            nodeid = proposal.owner if isinstance(proposal, Start) else proposal.target
            if proposal.intent.request is not None and proposal.intent.target == nodeid:
                self._chosen[name] = nodeid
            elif self._chosen.get(name) != nodeid:
                self._chosen.pop(name, None)
            attributes, victims = (
                _read_attributes(state, nodeid),
                tuple(v.nodeid for v in state.fence.victims),
            )
            self._chronicle.append(
                steps.StartDecided(now_ms, nodeid, name, state.config, attributes, victims)
            )
        elif (record := state.service(name)) and (owner := proposal.owner or record.owner):
            self._chronicle.append(steps.StopDecided(now_ms, owner, name, proposal.intent.goal))


def _read_attributes(state: ClusterState, nodeid: NodeId) -> dict[str, str]:
    node = state.name_of(nodeid)
    return {
        attribute.name: attribute.value
        for attribute in list_attributes(state)
        if attribute.node == node and attribute.value is not None
    }
