"""The lvs resource: a virtual server of the kernel's load balancer, IPVS, in front of real servers.

A start, a change and a monitor all check the real servers, bring the kernel's table into line, and report the states.
A file in the run directory keeps the states from one call to the next.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.network.departure import name_balancer_directory
from standfast.agents.network.lvs_checks import check_servers, is_silent
from standfast.agents.network.lvs_table import TableEntry, VirtualServer
from standfast.resources.balancer_state import SERVING, ServerState, summarize_servers
from standfast.resources.real_servers import RealServer, build_check, parse_servers
from standfast.this_machine.endpoint_probe import ProbeResult
from standfast.wire.endpoints import CheckOutcome
from standfast.wire.resource_state import ResourcePart

RETRIES = 2
DETAIL_CHARS_MAX = 100  # the report for the largest number of servers must fit into an agent's output


class _Balancer:
    """The settings of a resource, and the states of its real servers during one call."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self._env = env
        self.virtual = VirtualServer(env)
        self.servers = _read_servers(env, "servers")
        self._fallback = next(iter(_read_servers(env, "fallback")), None)
        self._drained = {server.name for server in _read_servers(env, "drained")}
        self._drained.update(server.name for server in self.servers if not server.weight)
        self.active = {server.name for server in self.servers} - self._drained
        self.earlier: dict[str, str] = {}
        self.results: dict[str, ProbeResult] = {}
        self._unchecked: set[str] = set()  # UDP has no default check

    def load_states(self) -> None:
        """Read the states from the last call. Without them, all servers count as having been up."""
        try:
            words = _locate_record(self._env).read_text(errors="replace").split()
            self.earlier = dict(zip(words[::2], words[1::2], strict=False))
        except OSError:
            self.earlier = {server.name: ServerState.UNKNOWN for server in self.servers}

    def run_checks(self, sufficient: Collection[str] = ()) -> None:
        """Check the servers that have a check. Only one that had not failed is retried."""
        values = contract.parameters(self._env)
        checks = {server.name: build_check(values, server) for server in self.servers}
        if self._fallback:  # it need not have the application, and often answers with an error page
            plain = {key: values.get(key, "") for key in ("protocol", "check_timeout")}
            checks[self._fallback.name] = build_check(plain, self._fallback)
        retried = (
            name
            for name, state in self.earlier.items()
            if state not in {ServerState.DOWN, ServerState.DRAINED}
        )
        self._unchecked = {name for name, endpoint in checks.items() if not endpoint}
        self.results = check_servers(
            {name: endpoint for name, endpoint in checks.items() if endpoint},
            dict.fromkeys(retried, int(values.get("check_retries") or RETRIES)),
            contract.time_left_s(self._env),
            sufficient,
        )

    def has_lost_all_servers(self) -> bool:
        """Return whether this node had a working server at the last call, and now gets no answer from any."""
        return ServerState.UP in self.earlier.values() and all(
            server.name in self.results and is_silent(self.results[server.name]) for server in self.servers
        )

    def update_table(self, entries: Mapping[str, TableEntry], out: TextIO) -> None:
        """Apply the results of the checks to the kernel's table, then store and report the states."""
        connected = self.virtual.list_connected_hosts() if self._drained else set()
        for server in self.servers:
            if (entry := entries.get(self.virtual.format_entry(server))) and entry.connections:
                connected.add(server.host)
        parts = {
            server.name: self._judge_server(server, is_connected=server.host in connected)
            for server in self.servers
        }
        is_served = any(part.state in SERVING for part in parts.values())
        if not (self.earlier or is_served):  # the service may start them next
            for name, result in self.results.items():
                if (
                    name in self.active
                    and result.outcome is CheckOutcome.UNREACHABLE
                    and not is_silent(result)
                ):
                    parts[name] = ResourcePart(name, ServerState.CHECKING, parts[name].detail)
        self.virtual.apply_weights(entries, self._choose_weights(parts, is_served=is_served))
        state = summarize_servers(tuple(parts.values()), self._judge_fallback(is_served=is_served))
        with suppress(OSError):  # a full /run must not stop the balancing
            text = "".join(f"{part.name} {part.state}\n" for part in state.parts)
            contract.write_file_atomically(_locate_record(self._env), text.encode())
        contract.report_state(out, state)
        if setting := self.virtual.find_missing_forwarding(self.servers):
            contract.warn(
                out,
                f"clients of {self.virtual.name} get no answer from other machines, because IP forwarding is off; "
                f"set {setting}=1 with sysctl and in /etc/sysctl.d on every node",
            )

    def _judge_server(self, server: RealServer, *, is_connected: bool) -> ResourcePart:
        name, result = server.name, self.results.get(server.name)
        detail = (result.text[:DETAIL_CHARS_MAX] if result else "") or f"weight {server.weight}"
        if name in self._drained:
            return ResourcePart(name, ServerState.DRAINING if is_connected else ServerState.DRAINED, detail)
        if name in self._unchecked:
            return ResourcePart(name, ServerState.UNKNOWN, f"{detail}, no check")
        if result is None:
            if name not in self.earlier:
                return ResourcePart(name, ServerState.CHECKING, detail)
            result, detail = ProbeResult(CheckOutcome.UNKNOWN), "the check outlasts monitor.timeout"
        if result.has_passed:
            return ResourcePart(name, ServerState.UP, detail)
        is_unknown = result.outcome is CheckOutcome.UNKNOWN and self.earlier.get(name) != ServerState.DOWN
        return ResourcePart(
            name, ServerState.UNKNOWN if is_unknown else ServerState.DOWN, detail, has_failed=True
        )

    def _judge_fallback(self, *, is_served: bool) -> ResourcePart | None:
        if self._fallback is None:
            return None
        error = result.text if (result := self.results.get(self._fallback.name)) else ""
        detail = error or ("not in use" if is_served else "in use")
        return ResourcePart(self._fallback.name, ServerState.FALLBACK, detail, has_failed=bool(error))

    def _choose_weights(self, parts: Mapping[str, ResourcePart], *, is_served: bool) -> dict[str, int]:
        """Return the wanted table. Weight 0 spares open connections, so a server is omitted only if that is not enough."""
        virtual, weights = self.virtual, dict[str, int]()
        # With nobody else to serve, a start admits the servers that do not listen yet: the service may start them next.
        is_hopeful = not (self.earlier or is_served or self._fallback)
        if self._fallback and not (is_served and virtual.is_sticky):
            weights[virtual.format_entry(self._fallback)] = int(not is_served)
        for server in self.servers:
            name, result = virtual.format_entry(server), self.results.get(server.name)
            outcome = result.outcome if result else CheckOutcome.UNKNOWN
            if server.name in self._drained:
                has_stopped = outcome is CheckOutcome.UNREACHABLE or (
                    virtual.is_udp and outcome not in {CheckOutcome.PASSED, CheckOutcome.UNKNOWN}
                )
                if not virtual.is_sticky or (virtual.can_drain and not has_stopped):
                    weights.setdefault(name, 0)
            elif parts[server.name].state in SERVING or (is_hopeful and outcome is CheckOutcome.UNREACHABLE):
                weights[name] = server.weight
            elif not virtual.is_sticky:
                weights.setdefault(name, 0)
        return weights


def _read_servers(env: Mapping[str, str], name: str) -> tuple[RealServer, ...]:
    try:
        return parse_servers(contract.parameter(env, name), contract.read_integer_parameter(env, "port"))
    except ValueError as error:  # port 0 cannot be the default for a real server
        raise contract.OperationError(contract.Exit.ARGUMENT, str(error)) from None


def _locate_record(env: Mapping[str, str]) -> Path:
    return contract.locate_resource_run_file(env, name_balancer_directory(VirtualServer(env).address))


def _configure(balancer: _Balancer, out: TextIO) -> None:
    entries = balancer.virtual.read_entries()
    balancer.virtual.configure(exists=entries is not None)
    balancer.update_table(entries or {}, out)


def _start(env: Mapping[str, str], out: TextIO) -> None:
    balancer = _Balancer(env)
    # A server that joins late would change the assignment of sticky clients.
    balancer.run_checks(() if balancer.virtual.is_sticky else balancer.active)
    _configure(balancer, out)


def _reconfigure(env: Mapping[str, str], out: TextIO) -> None:
    balancer = _Balancer(env)
    balancer.load_states()
    balancer.run_checks()
    _configure(balancer, out)


def _stop(env: Mapping[str, str], _out: TextIO) -> None:
    VirtualServer(env).delete()
    with suppress(OSError):
        _locate_record(env).unlink()


def _status(env: Mapping[str, str], out: TextIO) -> None:
    balancer = _Balancer(env)
    if (entries := balancer.virtual.read_entries()) is None:
        raise contract.OperationError(
            contract.Exit.NOT_RUNNING, f"there is no virtual server {balancer.virtual.name}"
        )
    balancer.load_states()
    balancer.run_checks()
    # If the next node reaches no server either, it has never had one, so the service stays there.
    if contract.is_parameter_true(env, "recover") and balancer.has_lost_all_servers():
        raise contract.OperationError(contract.Exit.GENERIC, "this node no longer reaches any real server")
    balancer.update_table(entries, out)


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    _Balancer(env)


main = contract.build_agent_entry_point("lvs", _start, _stop, _status, _validate, reconfig=_reconfigure)


if __name__ == "__main__":
    contract.run(main)
