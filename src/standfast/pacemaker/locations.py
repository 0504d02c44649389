"""Translates location constraints and stickiness into failover domains, <require> and <prefer>.

Scores of node names are added up here, including those that followers pass to their leader. Only their order remains.
"""

from collections.abc import Iterator
from itertools import pairwise

from msgspec import Struct

from standfast.pacemaker.cib import INFINITY, Location, Role, Rule, Source
from standfast.pacemaker.draft import NODE_NAME_ATTRIBUTE, Attributes, Draft, ServiceDraft
from standfast.pacemaker.findings import Scope
from standfast.pacemaker.node_rules import (
    AttributeTests,
    Condition,
    UnsupportedRuleError,
    build_attribute_tests,
    reduce_rule,
    substitute_matches,
)
from standfast.pacemaker.values import add_scores, compile_pattern

_PRIORITIES_MAX = 100  # of a failover domain
_PROMOTION = "the preference only breaks a tie between promotion scores, and does not move a primary"
_NOT_ADDED = "preferences apply in order and are not added up"


class _AttributeRule(Struct, frozen=True):
    source: Source
    score: int
    tests: AttributeTests
    for_primary: bool
    is_ranking: bool = False


class _Wishes(Struct, eq=False):
    """What the location constraints say about one service."""

    scores: dict[str, int] = {}  # by node name
    primary_scores: dict[str, int] = {}
    rules: list[_AttributeRule] = []
    sources: list[Source] = []  # of the scores
    followers: list[_Wishes] = []  # whose scores have been added
    is_opt_in: bool = False


def translate_locations(draft: Draft) -> None:
    """Add the domains and attribute rules of all services. Call it after the colocations are translated."""
    is_opt_in = not draft.properties.is_true("symmetric-cluster", default=True)
    wishes = {service: _Wishes(is_opt_in=is_opt_in) for service in draft.services}
    for location in draft.cib.locations:
        for name, rules in _list_targets(draft, location):
            for service in draft.services_by_id.get(name, ()):
                _read_location(draft, location, rules, service, wishes[service])
            if draft.replaced.get(name):
                draft.log.add_exact(location.source, "is not needed: a fence device does not run on a node")
            elif name in draft.replaced:
                text = "the lock manager runs on every node, so this no longer confines what depends on it"
                draft.log.add_placement_difference(location.source, text, _list_lock_user_ids(draft, name))
            elif name not in draft.services_by_id:
                draft.log.add_unsupported(location.source, "concerns a resource that is left out")
    allowed = {service: _restrict(draft, service, wishes[service]) for service in draft.services}
    for service in _list_followers_first(draft.services):
        _rank_nodes(draft, service, wishes[service], allowed[service])
        for leader, is_primary in service.leaders:
            _pass_to_leader(draft, service, wishes[service], leader, wishes[leader], is_primary=is_primary)
    if any(
        rule.get("attribute") == NODE_NAME_ATTRIBUTE for service in draft.services for rule in service.rules
    ):
        for node in draft.nodes:
            node.children.append(
                draft.build_element("attribute", {"name": NODE_NAME_ATTRIBUTE, "value": node.name})
            )


def _list_lock_user_ids(draft: Draft, name: str) -> list[str]:
    """Return the primitives that depend on a replaced lock manager, directly or through another such daemon."""
    cib = draft.cib
    tops = {resource.id: top.id for top in cib.resources for resource in top.walk()}
    pairs = (
        *((colocation.primary, colocation.dependent) for colocation in cib.colocations if colocation.score),
        *((order.first, order.then) for order in cib.orders if order.kind == "Mandatory"),
    )
    found = [tops[name]]
    for top in found:
        if top == tops[name] or top in draft.replaced:
            found += sorted({tops[then] for first, then in pairs if tops[first] == top}.difference(found))
    return [
        primitive_id
        for primitive_id in draft.list_primitive_ids(*found)
        if primitive_id not in draft.replaced
    ]


def _list_targets(draft: Draft, location: Location) -> Iterator[tuple[str, list[Rule]]]:
    for name in location.resources:
        yield name, list(location.rules)
    if not location.pattern:
        return
    pattern = compile_pattern(location.pattern.removeprefix("!"))
    if pattern is None:
        text = "the pattern is invalid or too complex; name the resources instead"
        # Any resource could match.
        draft.log.add_unsupported(location.source, text, draft.list_service_primitive_ids())
        return
    for resource in draft.cib.resources:
        match = pattern.search(resource.id)
        if bool(match) != location.pattern.startswith("!"):
            rules = [substitute_matches(rule, match) if match else rule for rule in location.rules]
            yield resource.id, [rule for rule in rules if isinstance(rule, Rule)]


def _read_location(
    draft: Draft, location: Location, rules: list[Rule], service: ServiceDraft, wishes: _Wishes
) -> None:
    log, source = draft.log, location.source
    is_manual = source.id.startswith(("cli-prefer-", "cli-ban-", "cli-standby-"))
    try:
        for rule in rules:
            _read_rule(draft, source, rule, service, wishes)
    except UnsupportedRuleError as error:
        if is_manual:
            log.add_placement_difference(source, "this manual move with a lifetime is left out", service.ids)
        else:
            log.add_unsupported(source, f"{error} is not supported", service.ids)
        return
    log.add_exact(source, f"placement of {service.name}", service.ids)
    if is_manual:
        text = "a manual move left this constraint, and it is now permanent; if it is not wanted, clear it and import again"
        log.add_difference(source, text, service.ids)
    if location.discovery != "always":
        wishes.is_opt_in |= location.discovery == "exclusive"
        log.add_difference(
            source, "resource-discovery is left out: every node probes the resource", service.ids
        )


def _read_rule(draft: Draft, source: Source, rule: Rule, service: ServiceDraft, wishes: _Wishes) -> None:
    for_primary = rule.role is Role.PROMOTED
    if for_primary and not service.primaries:
        return
    results = {node.name: reduce_rule(rule, draft, node) for node in draft.nodes}
    open_parts: list[Condition] = [result for result in results.values() if not isinstance(result, bool)]
    tests = build_attribute_tests(open_parts[0], is_negated=rule.score < 0) if open_parts else None
    if rule.score_attribute:
        ranking = AttributeTests([{"attribute": rule.score_attribute, "rank": "highest"}])
        wishes.rules.append(_AttributeRule(source, INFINITY - 1, ranking, for_primary, is_ranking=True))
        is_plain = (
            tests.tests == [{"attribute": rule.score_attribute, "defined": "1"}]
            if tests
            else all(results.values())
        )
        if not is_plain:
            draft.log.add_placement_difference(
                source, "the ranking applies to all nodes, without its condition", service.ids, Scope.NODES
            )
        return
    if tests and (False in results.values() or any(part != open_parts[0] for part in open_parts)):
        raise UnsupportedRuleError("an attribute test that applies only to some nodes")
    if tests and tests.is_any and rule.score == -INFINITY:
        raise UnsupportedRuleError('a ban that combines attributes with "and"')
    if tests:
        wishes.rules.append(_AttributeRule(source, rule.score, tests, for_primary))
    scores = wishes.primary_scores if for_primary else wishes.scores
    for name in (name for name, result in results.items() if result is True):
        scores[name] = add_scores(scores.get(name, 0), rule.score)
        wishes.sources.append(source)


def _restrict(draft: Draft, service: ServiceDraft, wishes: _Wishes) -> list[str]:
    """Add the service's <require> elements, and return the nodes that its scores allow."""
    scores, log = wishes.scores, draft.log
    enabling = [
        rule for rule in wishes.rules if wishes.is_opt_in and rule.score >= 0 and not rule.for_primary
    ]
    required = [rule for rule in wishes.rules if rule.score == -INFINITY]
    if (
        len(enabling) == 1
        and not enabling[0].tests.is_any
        and not enabling[0].is_ranking
        and max(scores.values(), default=-1) < 0
    ):
        required += enabling
    else:
        for rule in enabling:
            log.add_unsupported(
                rule.source, "several ways to opt in by attributes are not supported", service.ids
            )
    if (
        not service.stickiness
        and max((*scores.values(), *(rule.score for rule in wishes.rules)), default=0) <= 0
    ):
        # Pacemaker never uses a node whose total is negative.
        required += [
            rule
            for rule in wishes.rules
            if -INFINITY < rule.score < 0 and not (rule.tests.is_any or rule.for_primary)
        ]
    for rule in required:
        wishes.rules.remove(rule)
        _add_attribute_rule(draft, service, "require", rule)
    if service.stickiness > 0 and any(
        -service.stickiness <= score < 0 and score > -INFINITY for score in scores.values()
    ):
        _report_scores(
            draft,
            service,
            wishes,
            "a negative score excludes its node, even where the resource already runs",
            Scope.ANY,
        )
    default = -1 if wishes.is_opt_in and not enabling else 0
    return [node.name for node in draft.nodes if scores.get(node.name, default) >= 0]


def _add_attribute_rule(draft: Draft, service: ServiceDraft, element: str, rule: _AttributeRule) -> None:
    for test in rule.tests.tests:
        values = {**test, "for": "primary" if rule.for_primary else None}
        service.rules.append(draft.build_element(element, values, origin=rule.source))
    if rule.tests.excludes_unset:
        draft.log.add_placement_difference(
            rule.source, "a node without the attribute fails the test too", service.ids
        )


def _list_followers_first(services: list[ServiceDraft]) -> list[ServiceDraft]:
    waiting = dict.fromkeys(services, 0)
    for service in services:
        for leader, _ in service.leaders:
            waiting[leader] += 1
    ordered = [service for service in services if not waiting[service]]
    for service in ordered:
        for leader, _ in service.leaders:
            waiting[leader] -= 1
            ordered += [] if waiting[leader] else [leader]
    return ordered + [service for service in services if waiting[service]]


def _pass_to_leader(
    draft: Draft,
    service: ServiceDraft,
    own: _Wishes,
    leader: ServiceDraft,
    wishes: _Wishes,
    *,
    is_primary: bool,
) -> None:
    if service.xml.get("autostart") == 0 or (
        service.is_clone and not leader.is_clone and not service.primaries
    ):
        return
    scores = wishes.primary_scores if is_primary else wishes.scores
    for name, score in (
        own.primary_scores if service.is_clone and not leader.is_clone else own.scores
    ).items():
        if score > 0:
            scores[name] = add_scores(scores.get(name, 0), score)
            wishes.followers.append(own)
    if not leader.is_clone:
        leader.stickiness = add_scores(leader.stickiness, service.stickiness)
    for rule in own.rules if is_primary or not leader.is_clone else ():
        text = "this preference does not influence the service that the resource is colocated with"
        draft.log.add_placement_difference(rule.source, text, [*service.ids, *leader.ids], Scope.NODES)


def _rank_nodes(draft: Draft, service: ServiceDraft, wishes: _Wishes, allowed: list[str]) -> None:
    """Add the failover domain and the <prefer> elements."""
    _rank_primaries(draft, service, wishes, allowed)
    follows_one_node = any(is_primary or not leader.is_clone for leader, is_primary in service.leaders)
    has_choice = not (follows_one_node and not service.is_clone) and (service.copies or 1) < len(allowed)
    levels = sorted({wishes.scores.get(name, 0) for name in allowed}, reverse=True) if has_choice else []
    rules = sorted((rule for rule in wishes.rules if rule.score), key=lambda rule: -abs(rule.score))
    for rule in rules:
        _add_attribute_rule(draft, service, "prefer", rule)
        competes = len(rules) + len(service.preference_scores) + len(levels[1:2]) + len(rule.tests.tests) > 2
        if rule.for_primary:
            draft.log.add_placement_difference(rule.source, _PROMOTION, service.ids, Scope.PRIMARY)
        elif has_choice and (
            competes or service.is_clone or (rule.is_ranking and 0 < service.stickiness < INFINITY)
        ):
            draft.log.add_placement_difference(rule.source, _NOT_ADDED, service.ids, Scope.NODES)
    # A running resource moves for a preference that is stronger than its stickiness.
    strengths = [
        *(
            INFINITY if a == INFINITY else a - b
            for a, b in (*pairwise(levels), *zip(levels[:1], levels[:0:-1], strict=False))
        ),
        *(abs(rule.score) for rule in rules if has_choice and not rule.for_primary),
        *service.preference_scores,
    ]
    stays = bool(strengths) and service.stickiness >= max(strengths)
    if len(levels) > 1 and not stays and service.stickiness >= min(strengths):
        _report_scores(
            draft,
            service,
            wishes,
            "the service fails back to any better node, although its stickiness outweighs some of the scores",
            Scope.NODES,
        )
    if len(levels) > 1 or stays or len(allowed) < len(draft.nodes):
        _add_domain(
            draft, service, {name: wishes.scores.get(name, 0) for name in allowed}, levels, stays=stays
        )


def _rank_primaries(draft: Draft, service: ServiceDraft, wishes: _Wishes, allowed: list[str]) -> None:
    if not service.primaries:
        return
    scores = {
        name: add_scores(wishes.scores.get(name, 0), wishes.primary_scores.get(name, 0)) for name in allowed
    }
    usable = {name: score for name, score in scores.items() if score > -INFINITY}
    tests = [("require", "not_equals", name) for name in scores if name not in usable]
    if len(set(usable.values())) > 1:
        lowest = min(usable.values())
        tests += [
            ("prefer", "equals", name)
            for name in sorted(usable, key=lambda name: -usable[name])
            if usable[name] > lowest
        ]
        _report_scores(draft, service, wishes, _PROMOTION, Scope.PRIMARY)
    for element, test, name in tests:
        service.rules.append(
            draft.build_element(element, {"attribute": NODE_NAME_ATTRIBUTE, test: name, "for": "primary"})
        )


def _list_score_sources(wishes: _Wishes) -> list[Source]:
    found, seen = [wishes], {wishes}
    for other in found:
        found += [follower for follower in dict.fromkeys(other.followers) if follower not in seen]
        seen.update(other.followers)
    return [source for other in found for source in other.sources]


def _report_scores(draft: Draft, service: ServiceDraft, wishes: _Wishes, text: str, scope: Scope) -> None:
    for source in _list_score_sources(wishes):
        draft.log.add_placement_difference(source, text, service.ids, scope)


def _add_domain(
    draft: Draft, service: ServiceDraft, scores: dict[str, int], levels: list[int], *, stays: bool
) -> None:
    is_ordered = len(levels) > 1
    members = (
        draft.build_element(
            "failoverdomainnode",
            {
                "name": name,
                "priority": min(levels.index(scores[name]) + 1, _PRIORITIES_MAX) if is_ordered else None,
            },
        )
        for name in sorted(scores, key=lambda name: -scores[name] * is_ordered)
    )
    flags = {"ordered": is_ordered, "restricted": len(scores) < len(draft.nodes), "nofailback": stays}
    values: Attributes = {"name": service.name, **{name: 1 for name, is_set in flags.items() if is_set}}
    draft.domains.append(draft.build_element("failoverdomain", values, members, service.top.source))
    service.xml["domain"] = service.name
