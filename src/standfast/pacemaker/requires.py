"""Translates the meta attribute `requires`. The validation of cluster.conf decides where "quorum" is allowed."""

from collections.abc import Callable, Iterable

from standfast.conf.checks.findings import Level
from standfast.conf.load import load
from standfast.conf.syntax.document import Document, walk
from standfast.conf.syntax.service_elements import list_service_elements, service_name
from standfast.conf.syntax.write import render_canonical_xml
from standfast.pacemaker.draft import Draft

DocumentBuilder = Callable[[Draft], Document]


def translate_requires(draft: Draft, build: DocumentBuilder, *, may_suggest: bool) -> None:
    """Keep requires=quorum where all members of a service have it. Call it when the services are complete."""
    settings = {
        service.name: [member.meta.take("requires") for member in service.members]
        for service in draft.services
    }
    wanted = {
        name
        for name, found in settings.items()
        if all(setting and setting.value in {"quorum", "nothing"} for setting in found)
    }
    allowed = _set_where_allowed(draft, build, settings if may_suggest else ())
    kept = _set_where_allowed(draft, build, wanted)
    for service in draft.services:
        if service.name in kept:
            same, text = {"quorum"}, "requires=nothing becomes requires=quorum: every service needs quorum"
        else:
            why = (
                "it has storage, a guest or a primary, or depends on a service that requires fencing"
                if service.name in wanted
                else "not all of its resources have requires=quorum"
            )
            same, text = (
                {"fencing", "unfencing"},
                f"requires is left out: the service waits for fencing, because {why}",
            )
        for resource, setting in zip(service.ids, settings[service.name], strict=True):
            if setting and setting.value not in same:
                draft.log.add_difference(setting.source, text, [resource])
    if names := sorted(allowed - kept):
        draft.notes.append(
            f"These services could fail over without a fence device: {', '.join(names)}. For each one that can safely "
            "run twice, run: standfast service set SERVICE requires=quorum"
        )


def _set_where_allowed(draft: Draft, build: DocumentBuilder, candidates: Iterable[str]) -> set[str]:
    """Give the attribute to exactly those candidates that are valid with it, and return their names."""
    names = set(candidates)
    while True:  # a service that loses it may invalidate its dependents
        for service in draft.services:
            service.xml["requires"] = "quorum" if service.name in names else None
        if not names or not (invalid := names & _find_invalid_services(build(draft))):
            return names
        names -= invalid


def _find_invalid_services(document: Document) -> set[str]:
    loaded = load("cluster.conf", render_canonical_xml(document).encode())
    lines = {finding.spot.line for finding in loaded.findings if finding.level is not Level.WARNING}
    services = list_service_elements(loaded.document.root) if loaded.document else []
    return {
        service_name(service) for service in services if any(part.line in lines for part in walk(service))
    }
