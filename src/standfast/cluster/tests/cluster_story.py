"""The little world in which the stories of this room happen: machines, daemons, an ordered log, agents, disks, operators.

Setting up: `nodes 1 2 3 [votes=1,1,1]`, `two_node`, `delays [join=S|ever] [fail=S|ever]`, `domain NAME N:PRIORITY ...`,
`service NAME [autostart=0] [has=ADDRESS,...] [domain=NAME] [priority=N] [depend=NAME [depend_mode=soft]]`,
`file N version=V` (another version on that disk),
`begin [1 2 ...]` (switches these machines on, all where none is named). `quietly` before a command: what comes of it is not
told.

What is sent is read at once by everybody, unless `slowly` was said: then `reads N [COUNT]` lets one node read (everything,
without a number), and `settle` lets all read. Agents do what they are asked at once and well, unless `agents by hand` (then
`ended N SERVICE ok|failed`) or `start_fails|stop_fails SERVICE N` (until `works SERVICE`). Fencing takes the victim's power
at once, unless `fencing by hand` (then `fenced N by=M ok|off|failed`, and for `off` later `switched_on N by=M text=...`).
Disks keep what they are given at once, unless `disk N by hand` (then `stored N config|epoch ok|failed`), and check what is
proposed at once, unless `stage N by hand` (then `staged N ok|failed`).

Machines: `dies N` (its power), `boots N`, `daemon N dies`, `daemon N starts [name=X] [cluster=X] [version=V] [speaks=A-B]`,
`freezes N [unnoticed]`, `thaws N`, `cut 1,2 3`, `heal`. With `lost=M`, `dies` and `cut` lose the last that M sent to those
who have not read it. `N runs SERVICE`, `N loses SERVICE`, `N spoils SERVICE` (a part that cannot be stopped) change what
really runs; `half N SERVICE stuck`: what will be half done there cannot be ended. `corrupt N` spoils the state that it
holds. `time MS` passes; `clock N [jump=MS] [speed=PERCENT]`, `wall N off=S`. `engine N lags`: what it is told of votes
counts there only after `engine N counts`; `engine N repeats` what it says of quorum.

Operators: `ask OPTION SERVICE by=N [on=N]`, `churn SERVICE by=N times=K` (freeze, unfreeze),
`maintenance on|probe|off by=N`, `check SERVICE failed|partial` (all of it, or a part that is stopped then),
`leave N [how=remove|unless_busy]`, `override N by=M`, `kill N by=M`, `lock|unlock by=N`,
`fence_node N begins|drill by=M`, then `fence_node N [wrongly|fails] by=M` (the device says that N is off, and for `wrongly`
another machine is, or it refuses),
`drain|undrain N by=M`, `expected VOTES by=N`, `votes N VOTES by=M`,
`update by=N version=V [add=S [has=ADDRESS,...] [before=S] [many=N]] [drop=S] [change=S] [with=N] [without=N] [name=X]
[moves=ADDRESS from=S to=S]
[renames=N]
[join=S] [fail=S]`, `halt` with the same options, `stop|cancel by=N` (a full stop), `remove N by=M`.
Looks: `status N`, `clocks`.

`vm:NAME` is a virtual machine: its migrations are done at once, unless the other machine is not there.
"""

from msgspec.structs import replace
from tests.support.scenario_files import words

from standfast.cluster.participant_events import CheckFailed, FenceAttemptEnded, PartStopped, RequestSubmitted
from standfast.cluster.replication import replica as log
from standfast.cluster.tests.story_configs import (
    delays,
    nodeid_of,
    nodeids_of,
    plain_node,
    plain_service,
    with_services,
)
from standfast.cluster.tests.story_machine import HALF, RUNNING
from standfast.cluster.tests.story_requests import request_of
from standfast.cluster.tests.story_telling import knowledge, status_lines
from standfast.cluster.tests.story_world import StoryWorld, state_of
from standfast.ids import NodeId, ServiceName
from standfast.membership.view import DepartureReason
from standfast.services.tests.story_services import failover_domain


class ClusterStory:
    """A world that is told what happens, and tells what comes of it."""

    def __init__(self) -> None:
        self.world = StoryWorld()
        self.asked = 0
        self.shown: set[str] = set()

    def narrator(self, command: str) -> list[str]:
        """Carry out one command, let everything come to rest unless the story goes slowly; return what happened."""
        (verb, *rest), options = words(command.removeprefix("quietly "))
        self.world.lines, self.world.notes = [], {}
        told = self._setting(verb, rest, options) or self._machine(verb, rest, options)
        told = told or self._operator(verb, rest, options) or self._work(verb, rest, options)
        assert told or self._look(verb, rest), f"no such command: {command}"
        self.world.network.form_views()
        if not self.world.slowly:
            self.world.settle()
        return [] if command.startswith("quietly ") else [self._line_of(line) for line in self.world.lines]

    def run_and_show(self) -> list[str]:
        """Return what each node knows, and what really runs, where that is news."""
        lines = [*self._known(), *self._really()]
        news = [line for line in lines if line not in self.shown]
        self.shown = set(lines)
        return news

    # Commands

    def _setting(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        match verb, rest:
            case "nodes", _:
                votes = [int(v) for v in options.get("votes", "").split(",") if v]
                nodes = tuple(plain_node(nodeid_of(n)) for n in rest)
                if votes:
                    nodes = tuple(replace(n, votes=v) for n, v in zip(nodes, votes, strict=True))
                self.world.cluster = replace(self.world.cluster, nodes=nodes)
            case "two_node", []:
                self.world.cluster = replace(self.world.cluster, two_node=True)
            case "delays", []:
                self.world.cluster = replace(self.world.cluster, fence_daemon=delays(options))
            case "service", [name]:
                domain = options.get("domain")
                has = [address for address in options.get("has", "").split(",") if address]
                service = plain_service(
                    name, autostart=options.get("autostart") != "0", has=has, domain=domain
                )
                service = replace(
                    service,
                    priority=int(options.get("priority", "0")),
                    depend=ServiceName(options["depend"]) if "depend" in options else None,
                    depend_hard=options.get("depend_mode") != "soft",
                )
                self.world.cluster = with_services(
                    self.world.cluster, (*self.world.cluster.rm.services, service)
                )
            case "domain", [name, *members]:
                found = failover_domain(name, members, ordered=True)
                rm = replace(self.world.cluster.rm, domains=(*self.world.cluster.rm.domains, found))
                self.world.cluster = replace(self.world.cluster, rm=rm)
            case "file", [nodeid]:
                self.world.make_machines()
                disk = replace(self.world.cluster, config_version=int(options["version"]))
                self.world.machines[nodeid_of(nodeid)].disk = disk
            case "begin", _:
                self.world.make_machines()
                for nodeid in rest or [str(n.nodeid) for n in self.world.cluster.nodes]:
                    self.world.boot(self.world.machines[nodeid_of(nodeid)])
            case "slowly", []:
                self.world.slowly = True
            case "settle", []:
                self.world.network.form_views()
                self.world.settle()
            case "agents", ["by", "hand"]:
                self.world.agents.by_hand = True
            case "fencing", ["by", "hand"]:
                self.world.fencing_by_hand = True
            case "stage", [nodeid, "by", "hand"]:
                self.world.stages_by_hand.add(nodeid_of(nodeid))
            case "disk", [nodeid, "by", "hand"]:
                self.world.disks_by_hand.add(nodeid_of(nodeid))
            case (("start_fails" | "stop_fails"), [name, nodes]):
                fails = (
                    self.world.agents.start_fails if verb == "start_fails" else self.world.agents.stop_fails
                )
                fails[name] = set(nodeids_of(nodes))
            case "works", [name]:
                self.world.agents.start_fails.pop(name, None)
                self.world.agents.stop_fails.pop(name, None)
            case "half", [nodeid, name, "stuck"]:
                self.world.agents.stuck.add((nodeid_of(nodeid), name))
            case _:
                return False
        return True

    def _machine(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        match verb, rest:
            case "reads", [nodeid]:
                self.world.read_many(self.world.machines[nodeid_of(nodeid)], None)
            case "reads", [nodeid, count]:
                self.world.read_many(self.world.machines[nodeid_of(nodeid)], int(count))
            case "dies", [nodeid]:
                self.world.take_power(self.world.machines[nodeid_of(nodeid)])
                self.world.lose_unread(options)
            case "boots", [nodeid]:
                self.world.boot(self.world.named(nodeid_of(nodeid), options))
            case "daemon", [nodeid, "dies"]:
                self.world.end_daemon(self.world.machines[nodeid_of(nodeid)], DepartureReason.PROCESS_DOWN)
            case "daemon", [nodeid, "starts"]:
                self.world.start_daemon(self.world.named(nodeid_of(nodeid), options))
            case "freezes", [nodeid, *how]:
                self.world.machines[nodeid_of(nodeid)].frozen_at_ms = self.world.now_ms
                if not how:
                    self.world.network.lose(nodeid_of(nodeid))
            case "thaws", [nodeid]:
                self.world.thaw(self.world.machines[nodeid_of(nodeid)])
            case "cut", sides:
                self.world.network.split([nodeids_of(side) for side in sides])
                self.world.lose_unread(options)
            case "heal", []:
                self.world.network.split(())
            case "time", [ms]:
                self.world.let_pass(int(ms))
            case "clock", [nodeid]:
                percent = int(options["speed"]) if "speed" in options else None
                clock = self.world.machines[nodeid_of(nodeid)].clock
                clock.set(self.world.now_ms, jump_ms=int(options.get("jump", "0")), percent=percent)
            case "engine", [nodeid, "lags"]:
                self.world.machines[nodeid_of(nodeid)].engine_lags = True
            case "engine", [nodeid, "repeats"]:
                self.world.tell_quorum(self.world.machines[nodeid_of(nodeid)])
            case "engine", [nodeid, "counts"]:
                self.world.machines[nodeid_of(nodeid)].engine_lags = False
                self.world.count_votes(self.world.machines[nodeid_of(nodeid)])
                self.world.drain(self.world.machines[nodeid_of(nodeid)])
            case "wall", [nodeid]:
                self.world.machines[nodeid_of(nodeid)].wall_off_s = int(options["off"])
            case "corrupt", [nodeid]:
                self.world.corrupt(self.world.machines[nodeid_of(nodeid)])
            case _:
                return False
        return True

    def _operator(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        if verb == "churn":
            for _ in range(int(options["times"])):
                self._request("ask", ["-Z", rest[0]], options)
                self.world.settle()
                self._request("ask", ["-U", rest[0]], options)
                self.world.settle()
            routine = ("frozen", "unfreeze", "SUCCESS")
            self.world.lines = [x for x in self.world.lines if not any(word in x for word in routine)]
            return True
        return self._request(verb, rest, options)

    def _request(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        request = request_of(self.world, f"r{self.asked + 1}", verb, rest, options)
        if request is None:
            return False
        self.asked += 1
        machine = self.world.machines[request.asked_by]
        assert machine.daemon is not None, "nobody is there to be asked"
        self.world.open_requests[request.id] = machine.nodeid
        self.world.feed(machine, RequestSubmitted(request))
        return True

    def _work(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        match verb, rest:
            case "ended", [nodeid, name, how]:
                machine, service = self.world.machines[nodeid_of(nodeid)], ServiceName(name)
                text = options.get("text", "" if how == "ok" else "exit 1")
                self.world.agents.end(machine, service, ok=how == "ok", text=text)
                self.world.drain(machine)
            case "fenced", [nodeid, how]:
                machine = self.world.machines[nodeid_of(options["by"])]
                attempt = next(a for a in machine.attempts if a[0] == int(nodeid))
                fenced, giving_back = how != "failed", how == "off"
                self.world.attempt_ends(machine, attempt, fenced=fenced, giving_back=giving_back)
                self.world.drain(machine)
            case "switched_on", [nodeid]:
                machine = self.world.machines[nodeid_of(options["by"])]
                attempt = next(a for a in machine.giving_back if a[0] == int(nodeid))
                machine.waiting.append(FenceAttemptEnded(attempt, fenced=True, text=options["text"]))
                self.world.drain(machine)
            case "staged", [nodeid, how]:
                machine = self.world.machines[nodeid_of(nodeid)]
                self.world.staged(machine, ok=how == "ok", text="" if how == "ok" else "disk full")
                self.world.drain(machine)
            case "stored", [nodeid, what, how]:
                machine = self.world.machines[nodeid_of(nodeid)]
                self.world.stored(machine, what, ok=how == "ok", text="" if how == "ok" else "disk full")
                self.world.drain(machine)
            case "check", [name, "failed" | "partial" as how]:
                found = CheckFailed if how == "failed" else PartStopped
                for machine in self.world.machines.values():
                    if machine.daemon is not None and machine.truth.get(ServiceName(name)) == RUNNING:
                        self.world.feed(machine, found(ServiceName(name), "it does not answer"))
            case nodeid, ["runs", name]:
                self.world.machines[nodeid_of(nodeid)].truth[ServiceName(name)] = RUNNING
            case nodeid, ["spoils", name]:
                self.world.machines[nodeid_of(nodeid)].truth[ServiceName(name)] = HALF
                self.world.agents.stuck.add((nodeid_of(nodeid), name))
            case nodeid, ["loses", name]:
                self.world.machines[nodeid_of(nodeid)].truth.pop(ServiceName(name), None)
            case _:
                return False
        return True

    def _look(self, verb: str, rest: list[str]) -> bool:
        match verb, rest:
            case "clocks", []:
                for _, machine in sorted(self.world.machines.items()):
                    state = state_of(machine)
                    if state is not None and machine.daemon is not None:
                        local_ms = machine.clock.local_ms(self.world.now_ms)
                        shows = log.cluster_now_ms(machine.daemon.session, local_ms)
                        self.world.lines.append(
                            f"node {machine.nodeid}: cluster time {shows}, own clock {local_ms}"
                        )
            case "status", [nodeid]:
                daemon = self.world.machines[nodeid_of(nodeid)].daemon
                assert daemon is not None
                self.world.lines.extend(status_lines(daemon))
            case _:
                return False
        return True

    # What is seen

    def _known(self) -> list[str]:
        groups: dict[str, list[NodeId]] = {}
        for nodeid, machine in sorted(self.world.machines.items()):
            if machine.daemon is not None:
                groups.setdefault(knowledge(machine.daemon), []).append(nodeid)
        return [
            f"{' '.join(str(n) for n in nodes)}: {line}"
            for text, nodes in groups.items()
            for line in text.split("\n")
        ]

    def _really(self) -> list[str]:
        found = sorted(
            (name, n, how) for n, m in self.world.machines.items() for name, how in m.truth.items()
        )
        parts = [f"{name} {'' if how == RUNNING else how + ' '}on {n}" for name, n, how in found]
        return [f"really: {', '.join(parts) or 'nothing runs'}"]

    def _line_of(self, line: str) -> str:
        """A line as it is shown; a note with those who made it."""
        if not line.startswith("\0"):
            return line
        _, count, text = line.split("\0")
        return f"{text} ({' '.join(str(n) for n in sorted(self.world.notes[text, int(count)]))})"
