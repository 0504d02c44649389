"""The random operations on services and on the configuration."""

import re
from collections.abc import Collection
from random import Random

from tests.torture.clones.judge import list_nodes
from tests.torture.clones.policy import LICENSED, PRIMARY
from tests.torture.commands.model import ADDRESS, BANNED, DISABLED, EXTRA, FROZEN, UNLICENSED, Decision
from tests.torture.commands.trial import CommandTrial
from tests.torture.judge import Violation

MOVABLE = ("app", "batch", "report")  # services that follow no other one


def choose_service(trial: CommandTrial, rng: Random, among: tuple[str, ...] | list[str]) -> str:
    return rng.choice([name for name in among if name in trial.configuration.policy.services])


def decide(
    trial: CommandTrial,
    text: str,
    decision: Decision,
    *,
    prints_plan: bool = True,
    unforeseen: Collection[str] = (),
) -> None:
    """Run a command that makes a decision, or revokes it if it is in force."""
    with trial.run_step(text) as step:
        step.unforeseen |= set(unforeseen)
        is_set = decision in trial.decisions
        if not trial.run_planned(text, prints_plan=prints_plan):
            if trial.judge.step.planned:  # it was accepted, but a start has failed
                trial.revoke_decisions(decision.__eq__)
                trial.adopt_decisions(decision.__eq__)
        elif is_set:
            trial.revoke_decisions(decision.__eq__)
        else:
            trial.decisions.add(decision)


def toggle_disable(trial: CommandTrial, rng: Random) -> None:
    disabled = [one.service for one in trial.list_decided(DISABLED) if one.service in trial.services]
    service = rng.choice(disabled if disabled and rng.random() < 0.7 else trial.services)
    command = "standfast service enable" if service in disabled else "standfast service disable"
    text = f"{command} {trial.configuration.get_name(service)}"
    decide(trial, text, Decision(DISABLED, service), prints_plan=False)


def freeze_service(trial: CommandTrial, rng: Random) -> None:
    """Freeze a service. The operator often switches a frozen database over by hand."""
    service = choose_service(trial, rng, ["db", "db", "db", *trial.services])
    trial.judge.exempt |= {service, PRIMARY} if service == "db" else {service}
    text = f"standfast service freeze {trial.configuration.get_name(service)}"
    decide(trial, text, Decision(FROZEN, service), prints_plan=False)
    if Decision(FROZEN, "db") in trial.decisions and rng.random() < 0.7:
        switch_over_by_hand(trial, rng)


def unfreeze_services(trial: CommandTrial, rng: Random) -> None:
    for decision in trial.list_decided(FROZEN):
        text = f"standfast service unfreeze {trial.configuration.get_name(decision.service)}"
        decide(trial, text, decision, prints_plan=False, unforeseen=_list_misplaced(trial))


def _list_misplaced(trial: CommandTrial) -> set[str]:
    """Return what a switchover by hand has left on the wrong node. The dry run of an unfreeze does not probe."""
    recorded = {one.owner for one in trial.status.services if one.name.startswith("primary")}
    promoted = list_nodes(PRIMARY, trial.judge.up) - recorded
    barred = {one.node for one in trial.decisions if one.service in ("", "db", PRIMARY, "vip")}
    if promoted & (barred | list_nodes("vip", trial.broken)):
        return {"vip", PRIMARY}
    return {"vip"} if promoted else set()


def switch_over_by_hand(trial: CommandTrial, rng: Random) -> None:
    primaries = list_nodes(PRIMARY, trial.judge.up)
    secondaries = list_nodes("db", trial.judge.up - trial.judge.broken) - primaries
    if primaries and secondaries:
        with trial.run_step("a switchover by hand"):
            trial.call_agent("demote", "db", rng.choice(sorted(primaries)))
            trial.call_agent("promote", "db", rng.choice(sorted(secondaries)))


def move_by_hand(trial: CommandTrial, rng: Random) -> None:
    """Stop a service by hand, and usually start it on another node. A second resource keeps running."""
    if running := sorted(one for one in trial.judge.up if one[0] in (*MOVABLE, "sidecar", "vip")):
        service, node = rng.choice(running)
        with trial.run_step(f"moving {service} by hand"):
            trial.call_agent("stop", service, node)
            if rng.random() < 0.6 and not (service == "report" and trial.configuration.has_extra):
                trial.call_agent("start", service, rng.choice([one for one in trial.members if one != node]))


def move_service(trial: CommandTrial, rng: Random, node: str = "") -> None:
    name = trial.configuration.get_name(choose_service(trial, rng, (PRIMARY, *MOVABLE)))
    text = f"standfast service move {name} {node or rng.choice((*trial.members, ''))}"
    with trial.run_step(text):
        trial.run_planned(text, prints_plan=False)


def restart_service(trial: CommandTrial, rng: Random) -> None:
    text = f"standfast service restart {trial.configuration.get_name(rng.choice(trial.services))}"
    with trial.run_step(text):
        trial.run_planned(text, prints_plan=False)


def toggle_ban(trial: CommandTrial, rng: Random) -> None:
    bans = [one for one in trial.list_decided(BANNED) if one.service in trial.configuration.policy.services]
    service = choose_service(trial, rng, (PRIMARY, *trial.services))
    ban = Decision(BANNED, service, rng.choice(sorted(list_nodes(service, trial.judge.up)) or trial.members))
    if bans and rng.random() < 0.6:
        ban = rng.choice(bans)
    command = "standfast service clear" if ban in bans else "standfast service ban"
    decide(trial, f"{command} {trial.configuration.get_name(ban.service)} {ban.node}", ban)


def change_node_list(trial: CommandTrial, rng: Random) -> None:
    """Give a service required or preferred nodes, or remove them."""
    old, service = trial.configuration, choose_service(trial, rng, ("app", "report", "sidecar", "web"))
    name, nodes = old.get_name(service), rng.sample(trial.members, len(trial.members) - 1)
    others = {one: its for one, its in old.required.items() if one != service}
    if service in old.required:
        text, new = f"standfast constraint remove {name} require", old._replace(required=others)
    elif service in old.preferring:
        text = f"standfast constraint remove {name} prefer"
        new = old._replace(preferring=old.preferring - {service})
    elif rng.random() < 0.5:
        text = f"standfast constraint add {name} require {' '.join(nodes)}"
        new = old._replace(required=others | {service: nodes})
    else:
        text = f"standfast constraint add {name} prefer {' '.join(nodes)}"
        new = old._replace(preferring=old.preferring | {service})
    trial.change_configuration(text, new)


def change_domain(trial: CommandTrial, rng: Random) -> None:
    """Confine `batch` to a restricted failover domain, change its members, or remove it."""
    old, nodes = trial.configuration, rng.sample(trial.members, len(trial.members) - 1)
    if "batch" not in trial.services:
        return
    name, confined = old.get_name("batch"), old._replace(required={**old.required, "batch": nodes})
    if not old.has_domain:
        text = f"standfast constraint domain add some {' '.join(nodes)} restricted=1"
        if trial.change_configuration(text, old._replace(has_domain=True)):
            trial.change_configuration(
                f"standfast service set {name} domain=some", confined._replace(has_domain=True)
            )
    elif "batch" in old.required and rng.random() < 0.5:
        trial.change_configuration(f"standfast constraint domain set some {' '.join(nodes)}", confined)
    else:
        free = old._replace(required={one: its for one, its in old.required.items() if one != "batch"})
        if trial.change_configuration(f"standfast service set {name} domain=", free):
            trial.change_configuration(
                "standfast constraint domain remove some", free._replace(has_domain=False)
            )


def toggle_relation(trial: CommandTrial, rng: Random) -> None:
    service, rule = rng.choice((("sidecar", "colocate"), ("report", "separate"), ("sidecar", "after")))
    old = trial.configuration
    is_set = bool(getattr(old.policy.services[service], rule))
    command = "standfast constraint remove" if is_set else "standfast constraint add"
    text = f"{command} {old.get_name(service)} {rule} {old.get_name('app')}"
    trial.change_configuration(text, old.replace_rules(service, **{rule: "" if is_set else "app"}))


def change_primaries(trial: CommandTrial, rng: Random) -> None:
    """Set the number of primaries. Without any, the virtual IP must not refer to the role."""
    old = trial.configuration
    current = old.policy.services[PRIMARY].limit if PRIMARY in old.policy.services else 0
    number, database = rng.choice([one for one in (0, 1, 1, 2) if one != current]), old.get_name("db")

    def bind_address(command: str, target: str) -> None:
        for rule in ("colocate", "after"):
            new = trial.configuration.replace_rules("vip", **{rule: target})
            rules = new.policy.services["vip"]
            text = f"{command} {old.get_name('vip')} {rule} {database}{' role=primary' * bool(target)}"
            text += " local=1" * bool(target and rule == "after")
            if rules != trial.configuration.policy.services["vip"]:
                trial.change_configuration(text, new)

    if not number:
        for ban in trial.list_decided(BANNED):
            if ban.service == PRIMARY:
                decide(trial, f"standfast service clear {old.get_name(PRIMARY)} {ban.node}", ban)
        bind_address("standfast constraint remove", "")
    new = trial.configuration.replace_rules(PRIMARY, limit=number, after="db", local=True)
    text = f"standfast service set {database} primaries={number or ''}"
    if trial.change_configuration(text, new if number else new.remove_service(PRIMARY)) and number:
        bind_address("standfast constraint add", PRIMARY)


def change_copies(trial: CommandTrial, rng: Random) -> None:
    old, copies = trial.configuration, rng.randint(0, len(trial.members))
    name, rules = old.get_name("web"), old.policy.services["web"]
    is_decided = any(one.service == "web" for one in trial.decisions)  # a decision is about one form
    if copies and (rules.clone is not None or not is_decided):
        text = f"standfast service clone {name} copies={copies}"
        trial.change_configuration(text, old.replace_rules("web", limit=copies, clone=""))
    elif not is_decided:
        trial.change_configuration(
            f"standfast service unclone {name}", old.replace_rules("web", limit=1, clone=None)
        )


def rename_service(trial: CommandTrial, rng: Random) -> None:
    """Rename a service, preferably one with a decision, which must stay in force."""
    old = trial.configuration
    service = choose_service(trial, rng, [*trial.services, *(one.service for one in sorted(trial.decisions))])
    service = "db" if service == PRIMARY else service
    new = old._replace(renamed=old.renamed ^ {service})
    trial.change_configuration(
        f"standfast service set {old.get_name(service)} name={new.get_name(service)}", new
    )


def set_edition(trial: CommandTrial, service: str, edition: int) -> None:
    old = trial.configuration
    text = f"standfast resource set {old.get_name(service)} {service} edition={edition}"
    trial.change_configuration(text, old.replace_rules(service, edition=edition))


def change_parameter(trial: CommandTrial, rng: Random) -> None:
    service = rng.choice(trial.services)
    set_edition(trial, service, abs(trial.configuration.policy.services[service].edition) + 1)


def toggle_service(trial: CommandTrial, rng: Random) -> None:
    """Delete `batch`, or create it again."""
    old = trial.configuration
    if "batch" in trial.services:
        trial.change_configuration(
            f"standfast service delete {old.get_name('batch')}", old.remove_service("batch")
        )
        if "batch" not in trial.services:
            trial.decisions = {one for one in trial.decisions if one.service != "batch"}
        return
    resource = f"ocf.torture.Recorder __id=batch name=batch shared={trial.workload.directory} edition=0"
    text = f"standfast service create batch priority=-1 --resource {resource}"
    with trial.run_step(text):
        new = old.replace_rules("batch", options='priority="-1"')
        trial.judge.policies.append(new.policy)
        if trial.run_planned(text):
            trial.configuration = new
            trial.revoke_decisions(lambda one: one.service == "batch")


def toggle_resource(trial: CommandTrial, rng: Random) -> None:
    old = trial.configuration
    name, settings = (
        old.get_name("report"),
        f"__id={EXTRA} name={EXTRA} shared={trial.workload.directory} edition=0",
    )
    text = (
        f"standfast resource remove {name} {EXTRA}"
        if old.has_extra
        else f"standfast resource add {name} ocf.torture.Recorder {settings}"
    )
    trial.change_configuration(text, old._replace(has_extra=not old.has_extra))


def toggle_attribute(trial: CommandTrial, rng: Random) -> None:
    """Take a required attribute from the node of `app`, or restore it. This is a fault, so there is no plan."""
    lacking = trial.list_decided(UNLICENSED)
    node = (
        lacking[0].node if lacking else rng.choice(sorted(list_nodes("app", trial.judge.up)) or trial.members)
    )
    command = (
        f"standfast node attribute delete {LICENSED}"
        if lacking
        else f"standfast node attribute set {LICENSED} 0"
    )
    with trial.run_step(f"{command} --node {node}") as step:
        step.disturbed.add("app")
        trial.require_command(step.text)
        trial.revoke_decisions(lacking.__contains__)
        trial.decisions |= set() if lacking else {Decision(UNLICENSED, "app", node)}


def duplicate_address(trial: CommandTrial, rng: Random) -> None:
    """Try to configure the virtual IP a second time, through another agent."""
    resource = rng.choice(
        (
            f"ip address={ADDRESS}/24",
            f"ocf.heartbeat.IPaddr name=twin ip={ADDRESS} edition=0 shared={trial.workload.directory}",
        )
    )
    text = rng.choice(
        (
            f"standfast service create twin --resource {resource}",
            f"standfast resource add {trial.configuration.get_name('app')} {resource}",
        )
    )
    with trial.run_step(text):
        if trial.run_planned(text):
            raise Violation(f"duplicate accepted: {text}")


def apply_capacity(trial: CommandTrial, rng: Random) -> None:
    """Edit a copy of the file, so that every node has its settings and a new capacity."""
    policy = trial.configuration.policy._replace(capacity=rng.choice((2, 2, 3)))
    file = trial.workload.directory / "edited.conf"
    with trial.run_step("copying cluster.conf"):
        trial.require_command(f"cp /etc/cluster/cluster.conf {file}")
    text = re.sub(r"<capacity [^>]*>|<attribute [^>]*>", "", file.read_text())
    file.write_text(
        text.replace("</clusternode>", f"{trial.workload.render_node_settings(policy)}</clusternode>")
    )
    trial.unequipped.clear()
    trial.change_configuration(
        f"standfast config apply --auto-version {file}", trial.configuration._replace(policy=policy)
    )


def change_and_roll_back(trial: CommandTrial, rng: Random) -> None:
    old, version = trial.configuration, trial.status.config_version
    rng.choice((change_parameter, change_node_list, toggle_relation))(trial, rng)
    if trial.configuration != old:
        trial.change_configuration(f"standfast config rollback {version}", old)


def change_setting(trial: CommandTrial, rng: Random) -> None:
    """Change something that concerns no service."""
    text = rng.choice(
        (
            f"standfast config set post_join_delay={rng.randint(120, 180)}",
            f"standfast fence device set fence power_timeout={rng.randint(20, 60)} --force",
            f"standfast service set {trial.configuration.get_name('app')} max_restarts={rng.randint(5, 9)}",
        )
    )
    trial.change_configuration(text, trial.configuration)
