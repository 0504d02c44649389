"""Describes the predicted effects of an action, from the JSON output of its dry run.

Pure.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from hashlib import sha256

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.conf.instances import get_configured_name, get_copy_node, is_copy, is_primary
from standfast.console.pages.badges import Badge, label_services_in
from standfast.decoding import UnreadableError, from_json
from standfast.ids import ServiceName
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.config_plan import ROLLING_ORDER, Plan, ServicePlan
from standfast.wire.control.forecast import FailureForecast, Forecasts, ServiceForecast
from standfast.wire.control.protocol import Move, Moves, Status
from standfast.wire.management.bulk import StepOutcome, StepState

BYTES_MAX = 8 * 1024 * 1024


class ServiceEffect(Struct, frozen=True):
    """The predicted effect of an action on one service."""

    service: str
    badge: Badge  # its word is "moves", "stops", ...
    place: str = ""
    because: str = ""
    target: str = ""  # the node on which it runs afterwards
    interrupted_on: str = ""  # the node on which a dry run of an operation stops or restarts it
    is_rolling: bool = False  # a copy that is changed only while the other copies run

    @property
    def explanation(self) -> str:
        """The reason, without internal names."""
        return label_services_in(self.because)

    @property
    def label(self) -> str:
        """The name of the service or, for an instance, of its clone."""
        return (
            shorten_service_name(get_configured_name(ServiceName(self.service)))
            if self.role
            else self.service
        )

    @property
    def role(self) -> str:
        """For an instance of a clone, "copy" or "primary"; otherwise ""."""
        return (
            "copy"
            if is_copy(self.service)
            else "primary"
            if is_primary(self.service) and ":" in self.service
            else ""
        )


class Interruptions(Struct, frozen=True):
    """The services that an action interrupts, and a sentence on each affected clone that stays available."""

    services: tuple[str, ...]
    tone: str
    notes: tuple[str, ...]

    @property
    def summary(self) -> str:
        """The number of interrupted services, as a sentence."""
        count = len(self.services)
        return f"{count} services are interrupted" if count > 1 else f"{count or 'No'} service is interrupted"


class PredictedEffects(Struct, frozen=True, kw_only=True):
    """An action's predicted effects. `refusal` is why it would be rejected, `unknown` why there is no prediction."""

    effects: tuple[ServiceEffect, ...] = ()
    notes: tuple[str, ...] = ()
    refusal: str = ""
    unknown: str = ""
    text: str = ""  # the plan as the command prints it, if it has no JSON form
    losses: tuple[Loss, ...] = ()  # for which the action needs a force
    skipped: tuple[StepOutcome, ...] = ()  # the services of a bulk action that the cluster would refuse

    @property
    def placement(self) -> dict[str, str]:
        """The node on which each service is to run, by short name. Clones are omitted: they elect their primaries."""
        return {effect.service: effect.target for effect in self.effects if effect.target and not effect.role}


class _ChangeOutput(Struct, frozen=True):
    """The JSON output of the commands that change bans or several services, or edit cluster.conf."""

    changed: bool
    moves: tuple[Move, ...] = ()
    plan: Plan | None = None
    warnings: tuple[str, ...] = ()
    error: str = ""
    code: str | int = ""  # with `text`, the error of a service command
    text: str = ""
    services: tuple[StepOutcome, ...] = ()


def identify_plan(statements: Iterable[str], found: PredictedEffects | None) -> str:
    """Return a digest of what a confirmation states and predicts. Estimated times and explanations do not count."""
    if found is None or found.text:
        found = PredictedEffects()
    effects = [
        (effect.service, effect.badge.word, effect.interrupted_on, effect.target) for effect in found.effects
    ]
    losses = [loss.service for loss in found.losses]
    return sha256(
        json.encode((sorted(statements), sorted(effects), sorted(losses), bool(found.refusal)))
    ).hexdigest()


def parse_dry_run_output(output: str, errors: str) -> PredictedEffects:
    """Parse the JSON output of a dry run. `errors` is the command's error output."""
    lines = output.strip().splitlines()
    if not lines and "--force" in errors:  # a check has refused it before there was a plan
        return PredictedEffects(refusal=errors.strip())
    if not lines:
        return PredictedEffects(unknown=errors.strip() or "the node did not respond")
    with suppress(UnreadableError):
        return build_plan_effects(from_json(lines[-1].encode(), _decoder, bytes_max=BYTES_MAX))
    try:
        change = from_json(lines[-1].encode(), _ChangeOutput, bytes_max=BYTES_MAX)
    except UnreadableError:
        return PredictedEffects(
            unknown=errors.strip() or "cannot parse the response; the node may run a different release"
        )
    effects = build_plan_effects(change.plan or Moves(change.moves))
    return replace(
        effects,
        notes=(*change.warnings, *effects.notes),
        refusal=change.text if change.code == "loss-predicted" else change.error or effects.refusal,
        skipped=tuple(service for service in change.services if service.state is StepState.SKIPPED),
    )


def build_plan_effects(answer: Moves | Forecasts | Plan) -> PredictedEffects:
    """Return what a plan means for services."""
    match answer:
        case Moves(moves=moves, refusal=refusal, objections=objections, losses=losses):
            notes = tuple(objection.describe("this node") for objection in objections)
            return PredictedEffects(
                effects=tuple(
                    replace(
                        _describe_move(move),
                        interrupted_on="" if move.keeps_running else move.source,
                        target=move.target or "",
                    )
                    for move in moves
                ),
                notes=notes,
                refusal=refusal,
                losses=losses,
            )
        case Forecasts(failures=failures, unrest=unrest):
            return PredictedEffects(
                effects=tuple(_describe_failover(fate) for failure in failures for fate in failure.fates),
                notes=(
                    *_list_forecast_notes(failures),
                    *(f"{shorten_service_name(name)} is currently in transition" for name in unrest),
                ),
            )
        case Plan():
            return PredictedEffects(
                effects=tuple(map(_describe_service_plan, answer.services)),
                notes=(*(plan.describe() for plan in answer.decisions), *answer.needs),
                refusal="; ".join(answer.refusals),
                losses=answer.losses,
            )


def summarize_interruptions(
    effects: Iterable[ServiceEffect], status: Status | None, restarted: Collection[str] = ()
) -> Interruptions:
    """Count a clone as one service, and not at all if it stays available.

    `restarted` are the full names of the services that the action restarts. A clone restarts one copy at a time.
    """
    by_service: dict[str, list[ServiceEffect]] = {}
    for effect in effects:
        if effect.badge.tone in ("warn", "bad"):
            by_service.setdefault(effect.label, []).append(effect)
    clones = {shorten_service_name(clone.name): clone for clone in (status.clones if status else ())}
    interrupted, notes = {}, []
    for label, own in by_service.items():
        clone, nodes = clones.get(label), {get_copy_node(effect.service) for effect in own}
        if clone is None or None in nodes or not nodes.isdisjoint(clone.primaries):
            interrupted[label] = own
        elif (
            len(own) > 1
            and len(clone.copies) > 1
            and (clone.name in restarted or all(effect.is_rolling for effect in own))
        ):
            notes.append(f"{label} stays available; {len(own)} copies restart in turn.")
        elif others := [node for node in clone.copies if node not in nodes]:
            notes.append(f"{label} stays available on {', '.join(others)}.")
        else:
            interrupted[label] = own
    tones = {effect.badge.tone for own in interrupted.values() for effect in own}
    tone = next((level for level in ("bad", "warn") if level in tones), "good")
    return Interruptions(tuple(interrupted), tone, tuple(notes))


def _describe_move(move: Move) -> ServiceEffect:
    name = shorten_service_name(move.service)
    if not move.source:
        return ServiceEffect(
            name, Badge("good", "starts"), f"on {move.target}" if move.target else "", move.because
        )
    if move.target is None:
        badge = Badge("warn" if move.is_redundant else "bad", "stops")
        return ServiceEffect(name, badge, f"on {move.source}", move.because)
    stays, keeps_running = move.target == move.source, move.keeps_running
    if stays:
        return ServiceEffect(
            name,
            Badge("off", "stays") if keeps_running else Badge("warn", "restarts"),
            ""
            if move.because and not keeps_running
            else f"on {move.source}",  # a restart's text names the node
            move.because,
        )
    return ServiceEffect(
        name,
        Badge("good" if keeps_running else "warn", "moves"),
        f"{move.source} → {move.target}",
        move.because,
    )


def _describe_failover(fate: ServiceForecast) -> ServiceEffect:
    if fate.target is None:
        badge = Badge("warn", "stops") if fate.is_redundant else Badge("bad", "stays down")
        return ServiceEffect(shorten_service_name(fate.service), badge, "", fate.because)
    seconds = max(1, -(-fate.after_ms // 1000))
    after = f"after {seconds} s or more" if fate.is_bound else f"after about {seconds} s"
    return ServiceEffect(
        shorten_service_name(fate.service),
        Badge("warn", "starts"),
        f"on {fate.target}, {after}",
        fate.because,
        fate.target,
    )


def _list_forecast_notes(failures: tuple[FailureForecast, ...]) -> Iterator[str]:
    for failure in failures:
        if failure.text and all(fate.because != failure.text for fate in failure.fates):
            yield failure.text
        if failure.paused:
            yield failure.pause_text
        if failure.exposed:
            yield (
                "Until the node rejoins, these services would not survive another failure: "
                f"{', '.join(map(shorten_service_name, failure.exposed))}"
            )


def _describe_service_plan(each: ServicePlan) -> ServiceEffect:
    words = {
        "start": ("good", "starts"),
        "stop": ("bad", "stops"),
        "restart": ("warn", "restarts"),
        "relocate": ("warn", "moves"),
        "migrate": ("good", "migrates"),
        "release": ("off", "keeps running, unmanaged"),
        "change": ("warn", "restarts" if each.stops and each.starts and each.outage_ms != 0 else "changes"),
        "tell": ("good", "is reconfigured while running"),
    }
    tone, word = words.get(each.what, ("warn", each.what))
    if each.outage_ms == 0:
        tone = "good"
    places = [name for name in dict.fromkeys((each.before, each.after)) if name]
    return ServiceEffect(
        shorten_service_name(each.service),
        Badge(tone, word),
        " → ".join(places),
        _explain_service_plan(each),
        each.after or "",
        is_rolling=each.order == ROLLING_ORDER,
    )


def _explain_service_plan(each: ServicePlan) -> str:
    parts = [text for text in (each.because, each.order) if text]
    if each.stops:
        parts.append(f"stops {', '.join(each.stops)}")
    if each.what not in ("start", "stop", "release", "tell"):
        if each.outage_ms is None:
            parts.append("interrupted for an unknown time")
        elif each.outage_ms:
            seconds = max(0.1, each.outage_ms / 1000)
            parts.append(f"interrupted for {'less than' if each.is_bound else 'about'} {seconds:.1f} s")
    return "; ".join(parts)


_decoder: json.Decoder[Moves | Forecasts | Plan] = json.Decoder(Moves | Forecasts | Plan)
