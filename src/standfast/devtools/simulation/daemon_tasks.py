"""Dispatches the tasks of simulated daemons to resource agents, fence agents and disks."""

from collections.abc import Callable, Mapping
from functools import partial

from standfast.cluster import participant_effects
from standfast.cluster.config.staging import find_config_request
from standfast.conf.model import Cluster
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.disks import Disks
from standfast.devtools.simulation.fencing.fence_races import FenceRaces
from standfast.devtools.simulation.fencing.self_fencing import SimulatedSelfFencing
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.fencing.domain import CancelAttempt, StartAttempt
from standfast.ids import NodeId


class DaemonTasks:
    """Dispatches each task to the component that executes it."""

    def __init__(
        self,
        *,
        time: Timeline,
        chronicle: list[steps.Step],
        machines: Mapping[NodeId, Machine],
        fencing: FenceRaces,
        disks: Disks,
        self_fencing: SimulatedSelfFencing | None,
        offer: Callable[[Machine, participant_effects.OfferConfig], None],
    ) -> None:
        """`machines` are those of the cluster, by node id; `offer` asks the cluster to take a configuration."""
        self._time = time
        self._chronicle = chronicle
        self._machines = machines
        self._fencing = fencing
        self._disks = disks
        self._self_fencing = self_fencing
        self._offer = offer

    def begin(self, machine: Machine, daemon: Daemon, task: participant_effects.Task) -> None:
        """Start or cancel a daemon's task on its machine."""
        match task:
            case participant_effects.PersistEpoch():
                self._disks.write_epoch(machine, daemon, task.epoch)
            case StartAttempt():
                if task.nodeid not in self._machines:
                    text = f"{machine.name} fences node {task.nodeid}, which is none of the cluster's"
                    self._chronicle.append(steps.InvalidAction(self._time.now_ms, text))
                    return
                victim = self._machines[task.nodeid]
                self._fencing.begin(machine, daemon, (task.nodeid, task.generation, task.number), victim)
            case CancelAttempt():
                daemon.attempts.discard((task.nodeid, task.generation, task.number))
            case participant_effects.OfferConfig():
                self._offer(machine, task)
            case participant_effects.StageConfig(request=request):
                cluster = _get_proposed_config(daemon, request)
                stage = partial(self._disks.stage_config, machine, daemon, request, cluster)
                if self._self_fencing is None:
                    stage()
                else:
                    self._self_fencing.stage_when_armed(machine, daemon, cluster, stage)
            case participant_effects.DropStagedConfig():
                machine.staged = None
            case participant_effects.WriteConfig():
                state = daemon.participant.session.state
                assert state is not None
                self._disks.write_config(machine, daemon, state.config)
            case _:
                daemon.services.perform(task)


def _get_proposed_config(daemon: Daemon, request: str) -> Cluster:
    """The configuration that is proposed with this request."""
    state = daemon.participant.session.state
    found = None if state is None else find_config_request(state, request)
    assert found is not None
    return found.cluster
