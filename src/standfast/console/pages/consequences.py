"""Describes the predicted effects of an action, from the JSON output of its dry run.

Pure.
"""

from collections.abc import Iterator
from contextlib import suppress

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.console.pages.badges import Badge, shorten_service_name
from standfast.decoding import UnreadableError, from_json
from standfast.wire.bulk import StepOutcome, StepState
from standfast.wire.config_plan import Plan, ServicePlan
from standfast.wire.control import Move, Moves
from standfast.wire.forecast import FailureForecast, Forecasts, ServiceForecast

BYTES_MAX = 8 * 1024 * 1024


class ServiceEffect(Struct, frozen=True):
    """The predicted effect of an action on one service."""

    service: str
    badge: Badge  # its word is "moves", "stops", ...
    place: str = ""
    because: str = ""
    moves_to: str = ""  # the new node, if a dry run of an operation moves the service
    interrupted_on: str = ""  # the node on which a dry run of an operation stops or restarts it


class PredictedEffects(Struct, frozen=True, kw_only=True):
    """An action's predicted effects. `refusal` is why it would be rejected, `unknown` why there is no prediction."""

    effects: tuple[ServiceEffect, ...] = ()
    notes: tuple[str, ...] = ()
    refusal: str = ""
    unknown: str = ""
    text: str = ""  # the plan as the command prints it, if it has no JSON form
    skipped: tuple[StepOutcome, ...] = ()  # the services of a bulk action that the cluster would refuse

    @property
    def summary(self) -> str:
        """A one-line summary of the effects."""
        if self.refusal:
            return "This action would be rejected"
        if self.unknown:
            return "The effects cannot be predicted"
        hurt = sum(effect.badge.tone in ("warn", "bad") for effect in self.effects)
        if not hurt:
            return "No service is interrupted"
        return "1 service is interrupted" if hurt == 1 else f"{hurt} services are interrupted"


class _ChangeOutput(Struct, frozen=True):
    """The JSON output of the commands that change bans or several services, or edit cluster.conf."""

    changed: bool
    moves: tuple[Move, ...] = ()
    plan: Plan | None = None
    warnings: tuple[str, ...] = ()
    error: str = ""
    services: tuple[StepOutcome, ...] = ()


def parse_dry_run_output(output: str, errors: str) -> PredictedEffects:
    """Parse the JSON output of a dry run. `errors` is the command's error output."""
    lines = output.strip().splitlines()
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
        refusal=change.error or effects.refusal,
        skipped=tuple(one for one in change.services if one.state is StepState.SKIPPED),
    )


def build_plan_effects(answer: Moves | Forecasts | Plan) -> PredictedEffects:
    """Return what a plan means for services."""
    match answer:
        case Moves(moves=moves, refusal=refusal, objections=objections):
            notes = tuple(objection.describe("this node") for objection in objections)
            return PredictedEffects(
                effects=tuple(
                    replace(_describe_move(one), interrupted_on="" if one.keeps_running else one.source)
                    for one in moves
                ),
                notes=notes,
                refusal=refusal,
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
                notes=(*(one.describe() for one in answer.decisions), *answer.needs),
                refusal="; ".join(answer.refusals),
            )


def _describe_move(move: Move) -> ServiceEffect:
    name = shorten_service_name(move.service)
    if not move.source:
        return ServiceEffect(
            name, Badge("good", "starts"), f"on {move.target}" if move.target else "", move.because
        )
    if move.target is None:
        return ServiceEffect(name, Badge("bad", "stops"), f"on {move.source}", move.because)
    stays, keeps_running = move.target == move.source, move.keeps_running
    if keeps_running is None:  # an earlier release sends only the text
        keeps_running = "restart" not in move.because if stays else move.because == "while it runs"
    if stays:
        return ServiceEffect(
            name,
            Badge("off", "stays") if keeps_running else Badge("warn", "restarts"),
            f"on {move.source}",
            move.because,
        )
    return ServiceEffect(
        name,
        Badge("good" if keeps_running else "warn", "moves"),
        f"{move.source} → {move.target}",
        move.because,
        move.target,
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
        "change": ("warn", "partially changes"),
        "tell": ("good", "is reconfigured while running"),
    }
    tone, word = words.get(each.what, ("warn", each.what))
    if each.outage_ms == 0:
        tone = "good"
    places = [name for name in dict.fromkeys((each.before, each.after)) if name]
    return ServiceEffect(
        shorten_service_name(each.service), Badge(tone, word), " → ".join(places), _explain_service_plan(each)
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
