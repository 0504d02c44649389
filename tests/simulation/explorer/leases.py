"""Watchdog fencing with leases: a fencing only waits, and it is up to the victim to stop.

The daemon's own code decides who has a lease, and what a node does without one. The model adds one assumption about
time: a lease outlasts every change of membership, and expires before a wait for it ends.
"""

from tests.simulation.explorer.machine import ExploredMachine

from standfast.cluster.fencing.fence_lease import (
    LeaseNegotiator,
    can_avoid_reset,
    explain_unsafe_wait,
    must_stay_armed,
)
from standfast.cluster.participant_effects import ExitAfterRejection, Leave, TerminateNode
from standfast.cluster.participant_events import WatchdogArmed
from standfast.conf.fencing.self_fencing import find_plan
from standfast.fencing.keepalive_rule import WatcherState
from standfast.membership.view import DepartureReason
from standfast.node.control.status_line import needs_watchdog

_NOW_MS = 1  # each negotiation starts afresh, so any time but 0 ("never") will do


class Leases:
    def __init__(self, world) -> None:
        self._world = world

    def arm_watchdog(self, machine: ExploredMachine) -> None:
        """Arm the watchdog with the first lease, or disarm it as the daemon orders. Tell a daemon that does not know yet."""
        node = machine.daemon
        order = LeaseNegotiator().build_order(node, WatcherState(checked_ms=_NOW_MS))
        if order.plans:
            machine.is_armed = machine.is_armed or self._can_renew(machine)
        elif order.is_complete:
            machine.is_armed = False
        plans = (find_plan(node.session.config, machine.nodeid).digest,) if machine.is_armed else ()
        is_disarmed = not (machine.is_armed or order.plans)
        if (plans, is_disarmed) != (node.own_work.armed_plans, node.own_work.is_disarmed):
            machine.waiting.append(WatchdogArmed(plans=plans, is_disarmed=is_disarmed))

    def close_watchdog(
        self, machine: ExploredMachine, cause: Leave | TerminateNode | ExitAfterRejection
    ) -> None:
        """Disarm the watchdog of an exiting daemon, unless it must reset the machine."""
        is_busy = _is_busy(machine) and not isinstance(cause, TerminateNode)  # which stops all services
        if not is_busy and not must_stay_armed(machine.daemon, is_leaving=isinstance(cause, Leave)):
            machine.is_armed = False

    def expire(self) -> bool:
        """Reset each armed node that cannot renew its lease, or restart its daemon. Return True if there was one."""
        world = self._world
        expired = [m for m in world.machines.values() if m.is_armed and not self._can_renew(m)]
        for machine in expired:
            if machine.daemon and can_avoid_reset(machine.daemon, is_busy=_is_busy(machine)):
                world.lines.append(f"node {machine.nodeid} has no lease, and restarts its daemon")
                machine.is_armed = False
                world.end_daemon(machine, DepartureReason.PROCESS_DOWN)
                world.network.form_views()
                world.start_daemon(machine)
            else:
                world.lines.append(f"node {machine.nodeid} has no lease, and resets")
                world.take_power(machine)
        return bool(expired)

    def wait_for(self, fencer: ExploredMachine, victim: ExploredMachine) -> str:
        """Wait until the victim's lease must have ended. Return why the fencing fails instead, or ""."""
        if obstacle := explain_unsafe_wait(fencer.state, victim.nodeid):
            return obstacle
        recorded = f"S14: {fencer.name} records {victim.name} as fenced, but"
        assert not self._can_renew(victim), f"{recorded} that node still has a lease"
        self.expire()
        assert not victim.list_protected_resources(), f"{recorded} that node still runs services"
        return ""

    def _can_renew(self, machine: ExploredMachine) -> bool:
        """Request a lease, deliver the request and the grants, and return True if they suffice."""
        own, node = LeaseNegotiator(), machine.daemon
        if node is None or (request := own.request_lease(node, _NOW_MS)) is None:
            return False
        for peer in self._world.machines.values():
            if peer.daemon and self._world.are_connected(machine, peer):
                negotiator = own if peer is machine else LeaseNegotiator()
                if grant := negotiator.handle_entry(peer.daemon, machine.nodeid, request, _NOW_MS):
                    own.handle_entry(node, peer.nodeid, grant, _NOW_MS)
        return bool(own.build_order(node).lease.peers_ms)


def _is_busy(machine: ExploredMachine) -> bool:
    """Return True if the daemon believes that services may be running on its node."""
    return needs_watchdog(machine.daemon, machine.daemon.session.me.inherits)
