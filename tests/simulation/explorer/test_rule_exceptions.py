"""Each exception to a rule of the explorer applies where it should, and the rule still fails just outside it.

The real core breaks no rule, so a scene falsifies what the world has observed in its last step. A scene is a sequence of
steps, followed by such falsifications: "freeze web; wait ! halt web" pretends that web does not run after the wait.
"""

from functools import cache

import pytest
from msgspec.structs import replace
from tests.simulation.explorer.clusters import DETACH_WORKLOAD, list_resources
from tests.simulation.explorer.rules import list_violations
from tests.simulation.explorer.search import take_step
from tests.simulation.explorer.steps import list_steps
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.tests.story_machine import BROKEN
from standfast.services.state.record import ServiceState
from standfast.wire.health import Place, Problem, ProblemKind, Severity

PLAIN, CLONE, REPLICATED, MIXED = "two follower", "two clone", "two replicated", "two mixed"
NO_DEVICE, FLOATING = "two mixed-no-device", "two quorum-no-device"
THREE, DETACH, LEASES = "three follower", f"three {DETACH_WORKLOAD}", "leases mixed"
PENDING_UPDATE = "isolate 1; maintenance-on; resource-move 2; reconnect"
SECOND_INSTANCE = "maintenance-on; isolate 1; maintenance-off; maintenance-on; reconnect"
MOVED_BESIDE_SECOND_INSTANCE = SECOND_INSTANCE.replace("maintenance-off", "maintenance-off; resource-move")
STRANDED = "resource-move; power-loss 2; resource-move"
LOST_UPDATE = "toggle-requires; isolate 1; resource-move; toggle-requires 2; reconnect"

# At the start, db and vip run on node 1, and web on node 2.
# Each row has the rule and its exception, the cluster, a scene within the exception, and one just outside it.
# fmt: off
EXCEPTIONS = [
    ("S1 both nodes require only quorum", NO_DEVICE,
     "isolate 1 ! run web 1", "toggle-requires; isolate 1; toggle-requires ! run web 1 2"),
    ("S14 the victim runs only floating services", LEASES,
     "isolate 3 ! run web 3 ! wait-for 3", "isolate 3 ! halt db ! run db 3 ! wait-for 3"),
    ("V1 a node is lost", NO_DEVICE, "isolate 1 ! run web 1", "wait ! run web 1"),
    ("V1 the step merges the nodes", NO_DEVICE, "isolate 1; reconnect", "isolate 1; reconnect ! run web 1 2"),
    ("V1 the stop has failed", NO_DEVICE,
     "isolate 1; reconnect ! run web 1 2 ! fail-stop web 1", "isolate 1; reconnect ! run web 1 2 ! fail-stop db 1"),
    ("V1 the database cannot be stopped", DETACH,
     "stops-fail 1; cluster-stop; cluster-start", "stops-fail 1; crash db ! run vip 1 2"),
    ("V1 the status shows both instances", FLOATING, SECOND_INSTANCE, f"{SECOND_INSTANCE} ! hide-problems"),
    *((f"V1 a resource has moved, and the status shows the {topic}", FLOATING,
       MOVED_BESIDE_SECOND_INSTANCE, f"{MOVED_BESIDE_SECOND_INSTANCE} ! hide-warning {topic}")
      for topic in ("second-instance", "handover")),
    ("V2 the cluster had a problem", NO_DEVICE, "lock; power-loss 2 ! halt web", "lock; unlock; power-loss 2 ! halt web"),
    ("V2 no daemon was running", NO_DEVICE,
     "cluster-stop; power-loss 2 ! halt web", "cluster-stop; cluster-start; power-loss 2 ! halt web"),
    ("V2 a receiver cannot detach", DETACH,
     "receiver-stalls 2; power-loss 1 ! halt vip", "receiver-stalls 2; power-loss 1 ! halt web"),
    ("V2 the fence device has failed", REPLICATED,
     "fence-device-fails; power-loss 1 ! refuse-writes", "power-loss 1 ! refuse-writes"),
    ("H4 a device has failed", REPLICATED, "fence-device-fails; power-loss 1", "power-loss 1 ! halt db"),
    ("H4 a receiver cannot detach", DETACH, "receiver-stalls 2; power-loss 1 ! halt db", "power-loss 1 ! halt db"),
    ("H4 the status has promised no failover", DETACH, "power-loss 3; power-loss 1", "power-loss 1 ! halt db"),
    ("V3 a node is impaired", NO_DEVICE, "disk-fails 1 ! halt web", "disk-fails 1; repair 1 ! halt web"),
    ("V3 the service waits for an operator", NO_DEVICE, "freeze web ! halt web", "freeze db ! halt web"),
    ("V3 no node accepts the service", NO_DEVICE, "standby 1; standby 2 ! halt web", "standby 2 ! halt web"),
    ("V3 a receiver cannot detach", DETACH,
     "receiver-stalls 2; power-loss 1 ! halt vip", "receiver-stalls 2; power-loss 1 ! halt web"),
    ("V3 the lost node protects the service", NO_DEVICE,
     "toggle-requires; power-loss 2; toggle-requires ! halt web", "power-loss 2; resource-move ! halt web"),
    ("V3 the lost node protects a resource, and the service had stopped", NO_DEVICE,
     "resource-move; power-loss 2; stop web; resource-move; enable web ! halt web",
     f"{STRANDED} ! halt web"),
    ("V3 a fault ends a service that the status shows as stranded", NO_DEVICE,
     f"{STRANDED}; crash web", f"{STRANDED}; restart web ! halt web"),
    ("S4 the answer had a warning", PLAIN, "disk-fails 1; disable web ! undo-disable web", "disable web ! undo-disable web"),
    ("S4 the answer said that only one node has it", PLAIN,
     "power-loss 1; disable web ! undo-disable web", "power-loss 1; node-start 1; disable web ! undo-disable web"),
    ("S4 a later decision overrules it", PLAIN,
     "disable web; enable web ! undo-disable web", "disable web; disable db ! undo-disable web"),
    ("S4 the end of node maintenance unfreezes", PLAIN,
     "freeze web; node-maintenance-on 2; node-maintenance-off 2 ! undo-freeze web",
     "freeze web; node-maintenance-on 2 ! undo-freeze web"),
    ("S4 a node is absent", FLOATING, "resource-move; power-loss 2 ! undo-edit", "resource-move ! undo-edit"),
    ("S4 the status reports the lost update", FLOATING, LOST_UPDATE, f"{LOST_UPDATE} ! hide-problems"),
    ("S4 the status shows the update as pending", FLOATING, PENDING_UPDATE, f"{PENDING_UPDATE} ! hide-problems"),
    ("S4 the operator has reacted to the report", FLOATING,
     f"{LOST_UPDATE}; resource-move ! hide-problems", f"{LOST_UPDATE}; wait ! hide-problems"),
    ("S8 the cluster is stopped", PLAIN, "cluster-stop ! interrupt web 2", "resource-move ! interrupt web 2"),
    *((f"S8 {verb} names a related service", PLAIN, f"{verb} db ! interrupt vip 1", f"{verb} db ! interrupt web 2")
      for verb in ("crash", "disable", "stop", "relocate", "restart")),
    ("S8 the service is moved by hand", PLAIN,
     "maintenance-on; move-by-hand db 2 ! interrupt vip 1", "maintenance-on; move-by-hand db 2 ! interrupt web 2"),
    *((f"S8 {verb} concerns its node", THREE, f"{verb} 1 ! interrupt db 1", f"{verb} 3 ! interrupt db 1")
      for verb in ("standby", "node-stop", "node-stop-remove", "power-loss", "isolate")),
    ("S8 the service returns after a standby", PLAIN,
     "standby 2; unstandby 2 ! interrupt web 1", "standby 2; unstandby 2 ! interrupt db 1"),
    ("S8 a related service was not running", PLAIN,
     "stop vip; wait ! interrupt db 1", "stop web; wait ! interrupt db 1"),
    ("S8 an earlier cause is still at work", PLAIN,
     "freeze web; standby 2; unstandby 2; wait ! interrupt web 2",
     "freeze db; standby 2; unstandby 2; wait ! interrupt web 1"),
    ("S8 a joining node brings a disable", FLOATING,
     "power-loss 1; disable web; power-loss 2; node-start 1; node-start 2 ! interrupt web 1",
     "power-loss 1; disable web; power-loss 2; node-start 1; node-start 2 ! interrupt db 1"),
    ("S8 it is the second instance", NO_DEVICE,
     "isolate 1; lock ! interrupt web 1", "isolate 1; lock ! interrupt web 1 2"),
    ("S8 the copy's node accepts no services", CLONE,
     "standby 2; wait ! interrupt copy:db@node2 2", "standby 2; wait ! interrupt copy:db@node1 1"),
    ("S8 the fenced node is impaired", PLAIN, "disk-fails 2 ! fence 1 2", "disk-fails 1 ! fence 1 2"),
    ("S8 the fenced node is unreachable", THREE,
     "fence-device-fails; isolate 3 ! fence 1 3", "fence-device-fails; isolate 3 ! fence 1 2"),
    ("S8 the fenced node has no daemon", THREE, "node-stop 3 ! fence 1 3", "node-stop 3 ! fence 1 2"),
    ("S8 a restarted service waits for an operator", PLAIN,
     "lock; restart web ! halt web", "freeze db; restart web ! halt web"),
    ("S8 a standby leaves no node for the service", PLAIN, "standby 1; standby 2 ! halt web", "standby 2 ! halt web"),
    ("S11 the fault is on its own node", PLAIN, "disk-fails 2 ! interrupt web 2", "disk-fails 1 ! interrupt web 2"),
    ("S12 the victim runs nothing", PLAIN, "standby 1; standby 2 ! fence 1 2", "standby 1 ! fence 1 2"),
    ("S12 the victim is impaired", PLAIN, "standby 1; disk-fails 2 ! fence 1 2", "standby 1; disk-fails 1 ! fence 1 2"),
    *((f"L1 the group waits after {verb}", PLAIN, f"{verb} vip; wait ! halt db", f"{verb} web; wait ! halt db")
      for verb in ("freeze", "stop", "disable")),
    ("L1 a stop has failed", PLAIN,
     "stops-fail 2; restart web; wait ! halt web", "stops-fail 2; restart web; wait ! halt db"),
    *((f"L1 the cluster waits after {begin}", PLAIN, f"{begin}; wait ! halt web", f"{begin}; {end}; wait ! halt web")
      for begin, end in (("maintenance-on", "maintenance-off"), ("lock", "unlock"), ("cluster-stop", "cluster-start"))),
    ("L1 no node accepts the service", PLAIN, "standby 1; standby 2; wait ! halt web", "standby 1; wait ! halt web"),
    ("L1 the only copy lacks writes", REPLICATED,
     "power-loss 2; power-loss 1; node-start 2; wait ! halt db", "power-loss 2; power-loss 1; node-start 1; wait ! halt db"),
    ("L1 no device removes an impaired node", PLAIN,
     "fence-device-fails; cannot-fork 1; wait ! halt web", "fence-device-fails; wait ! halt web"),
    ("L1 an unfenced node may run the service", PLAIN,
     "fence-device-fails; power-loss 2; wait ! halt web", "fence-device-fails; power-loss 2; wait ! halt db"),
    ("L1 an unfenced node protects the service", MIXED,
     "toggle-requires; fence-device-fails; power-loss 2; toggle-requires; wait ! halt web",
     "fence-device-fails; power-loss 2; resource-move; wait ! halt web"),
    ("L1 the healthy nodes have no quorum", THREE,
     "power-loss 3; disk-fails 2; wait ! halt db", "disk-fails 2; wait ! halt db"),
    ("L1 the service has had a node fenced", CLONE,
     "cannot-fork 2; standby 2; wait ! halt db", "cannot-fork 2; standby 2; wait ! halt web"),
    ("L1 an ordinary stop is overdue", PLAIN,
     "cannot-fork 1; standby 1; wait ! halt db", "cannot-fork 1; standby 1; wait ! halt web"),
    ("H1 the status has a problem", PLAIN, "stop web", "stop web ! hide-problems"),
    *((f"W2 {kind} after {cause}", THREE, f"{cause} ! show {kind} {subject}", f"{cause} ! show {kind} {other}")
      for kind, cause, subject, other in (
          (ProblemKind.NODE_OFFLINE, "node-stop 3", "node3", "node2"),
          (ProblemKind.NODE_LOST, "power-loss 3", "node3", "node2"),
          (ProblemKind.FENCING_FAILED, "isolate 3", "node3", "node2"),
          (ProblemKind.NODE_STANDBY, "standby 3", "node3", "node2"),
          (ProblemKind.NODE_MAINTENANCE, "node-maintenance-on 3", "node3", "node2"),
          (ProblemKind.SERVICE_DISABLED, "disable web", "service:web", "service:db"),
          (ProblemKind.SERVICE_FROZEN, "freeze web", "service:web", "service:db"),
          (ProblemKind.SERVICE_FROZEN, "node-maintenance-on 2", "service:web", "service:db"),
      )),
    *((f"W2 {kind} after {cause}", THREE, f"{cause} ! show {kind}", f"{other} ! show {kind}")
      for kind, cause, other in (
          (ProblemKind.NO_QUORUM, "power-loss 3", "power-loss 3; node-start 3"),
          (ProblemKind.QUORUM_AT_RISK, "power-loss 3", "fence-device-fails"),
          (ProblemKind.MAINTENANCE, "maintenance-on", "node-maintenance-on 1"),
          (ProblemKind.FULL_STOP, "stops-fail 1; cluster-stop", "stops-fail 1; node-stop 1"),
          (ProblemKind.SERVICES_LOCKED, "lock", "maintenance-on"),
          (ProblemKind.SERVICE_FAILED, "stops-fail 1", "disk-fails 1"),
          (ProblemKind.SERVICE_UNSTABLE, "crash web", "restart web"),
          (ProblemKind.SERVICE_STOPPED, "stop web", "stop web; enable web"),
          (ProblemKind.SERVICE_WAITING, "standby 1", "standby 1; unstandby 1"),
          (ProblemKind.SERVICE_RECOVERING, "crash web; crash web", "crash web; wait"),
          (ProblemKind.SERVICE_DEGRADED, "disk-fails 1", "disk-fails 1; repair 1"),
          (ProblemKind.REPLICATION, "power-loss 3", "power-loss 3; node-start 3"),
          (ProblemKind.OVERRIDE, "node-stop-remove 3", "node-stop 3"),
          (ProblemKind.WARNING, "disk-fails 1", "disk-fails 1; repair 1"),
      )),
    *((f"W2 {topic} after {cause}", FLOATING, f"{cause} ! warn {topic}", f"{other} ! warn {topic}")
      for topic, cause, other in (
          ("handover", "freeze web; resource-move", "resource-move"),
          ("stranded", "power-loss 2; resource-move", "power-loss 2; resource-move; node-start 2"),
          ("one-disk", "power-loss 2; disable web", "power-loss 2; restart web"),
          ("dropped-update", LOST_UPDATE, "isolate 1; resource-move; reconnect"),
          ("config-pending", PENDING_UPDATE, f"{PENDING_UPDATE}; maintenance-off"),
          ("second-instance", SECOND_INSTANCE, "isolate 1; reconnect"),
      )),
]
# fmt: on


class Falsifier:
    """Changes what a world has observed. Each method is a falsification, and takes its words as arguments."""

    def __init__(self, world: ExploredWorld) -> None:
        self._world = world

    def run(self, word: str, *nodes: str) -> None:
        name = self._name_instance(word)
        for machine in self._get_machines(nodes):
            machine.trees[name] = list_resources(machine.disk, name)
            machine.active |= machine.trees[name]
        self._world._check_owners()

    def halt(self, word: str) -> None:
        for machine in self._world.machines.values():
            machine.active -= list_resources(machine.disk, self._name_instance(word))

    def interrupt(self, word: str, *nodes: str) -> None:
        self._world.interruptions += [(m, self._name_instance(word)) for m in self._get_machines(nodes)]

    def fail_stop(self, word: str, node: str) -> None:
        self._world.machines[int(node)].truth[self._name_instance(word)] = BROKEN

    def fence(self, fencer: str, victim: str) -> None:
        self._world.fencings.append(tuple(self._get_machines((fencer, victim))))

    def wait_for(self, victim: str) -> None:
        self._world.leases.wait_for(self._world.console, self._world.machines[int(victim)])

    def refuse_writes(self) -> None:
        self._world.database.is_writable = False

    def show(self, kind: str, *subjects: str) -> None:
        problem = Problem(
            severity=Severity.DANGER, text=kind, place=Place("nodes"), kind=kind, subjects=subjects
        )
        self._world.problems = [problem]

    def warn(self, topic: str) -> None:
        self._world.problems = [
            Problem(severity=Severity.DANGER, text=topic, place=Place("nodes"), key=topic)
        ]

    def hide_problems(self) -> None:
        self._world.problems = []

    def hide_warning(self, topic: str) -> None:
        self._world.problems = [p for p in self._world.problems if not p.key.startswith(topic)]

    def undo_disable(self, word: str) -> None:
        self._change_record(word, state=ServiceState.STOPPED)

    def undo_freeze(self, word: str) -> None:
        self._change_record(word, flags=0)

    def undo_edit(self) -> None:
        self._change_state(document="version 1")

    def _change_record(self, word: str, **fields) -> None:
        records, name = self._world.console.state.services, self._name_instance(word)
        self._change_state(services=tuple(replace(r, **fields) if r.name == name else r for r in records))

    def _change_state(self, **fields) -> None:
        machine = self._world.console
        session = replace(machine.daemon.session, state=replace(machine.state, **fields))
        machine.daemon = replace(machine.daemon, session=session)

    def _get_machines(self, nodes: tuple[str, ...]) -> list:
        return [self._world.machines[int(node)] for node in nodes]

    def _name_instance(self, word: str) -> str:
        if word == "db":
            return self._world.leader
        return word if ":" in word else f"service:{word}"


@cache
def reach_world(cluster: str, steps: tuple[str, ...]) -> ExploredWorld:
    """Return the world after some steps, which must be possible and violate no rule."""
    if not steps:
        return ExploredWorld(*cluster.split())
    before = reach_world(cluster, steps[:-1]).fork()
    assert steps[-1] in list_steps(before)
    after, violation = take_step(before, steps[-1])
    assert violation is None
    return after


def list_violated_rules(cluster: str, scene: str) -> set[str]:
    sequence, *falsifications = scene.split(" ! ")
    steps = tuple(sequence.split("; "))
    before, after = reach_world(cluster, steps[:-1]), reach_world(cluster, steps).fork()
    try:
        for verb, *words in map(str.split, falsifications):
            getattr(Falsifier(after), verb.replace("-", "_"))(*words)
        texts = list(list_violations(before, steps[-1], after))
    except AssertionError as error:  # a rule that the world checks within a step
        texts = [str(error)]
    return {text.partition(":")[0] for text in texts}


@pytest.mark.parametrize(
    ("name", "cluster", "inside", "outside"), EXCEPTIONS, ids=[row[0] for row in EXCEPTIONS]
)
def test_rule_fails_just_outside_its_exception(name, cluster, inside, outside):
    rule = name.split()[0]
    assert rule not in list_violated_rules(cluster, inside)
    assert rule in list_violated_rules(cluster, outside)


@pytest.mark.parametrize("subjects", ["", "node1", "service:web"])
def test_no_problem_has_a_cause_on_an_untouched_cluster(subjects):
    accepted = [
        kind for kind in ProblemKind if not list_violated_rules(PLAIN, f"wait ! show {kind} {subjects}")
    ]
    assert accepted == []


def test_configuration_that_a_joining_node_brings_excuses_no_interruption():
    scene = "power-loss 1; resource-move; power-loss 2; node-start 1; wait; node-start 2 ! interrupt db 1"
    assert "S8" in list_violated_rules(FLOATING, scene)
