"""The page that sets up a fence device for all nodes, and tests it before activation."""

from collections.abc import Mapping, Sequence

from msgspec import Struct
from starlette.responses import Response

from standfast.conf.edit.fence_edits import require_fence_device
from standfast.conf.edit.named_edits import MissingElementError
from standfast.console.composer import fence_setup
from standfast.console.composer.fence_agent_descriptions import KNOWN_AGENTS, describe_fence_agents
from standfast.console.composer.fence_setup import FenceSetup
from standfast.console.composer.fields import FieldMessage, trim_submission, validate_fields
from standfast.console.config.drafts import Draft
from standfast.console.http_errors import NotFoundError
from standfast.console.pages.editor.editing import (
    FENCING,
    build_editor_endpoints,
    build_editor_url,
    fetch_agent_metadata,
    is_offline,
    list_fence_agents,
    load_draft,
    render_editor_page,
    save_edit,
)
from standfast.console.pages.editor.form_submission import parse_submission, redirect_after_edit, try_edit
from standfast.console.pages.node_queries import run_json_query
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.web.request_context import RequestContext
from standfast.wire.control.fencing import NodeFencePath, Proof

_DEFAULT_AGENT = "fence_ipmilan"
_TEST_S_MAX = 90.0  # covers an agent's metadata, status and list actions
_RESPONDS = ("hint", "Responds")
_FAILED = ("bad", "Failed")


class DeviceTestResult(Struct, frozen=True):
    """The displayed result of testing one node's device."""

    tone: str
    word: str
    text: str


async def show_fence_setup(visit: RequestContext) -> Response:
    """Show the form for the device that the query names, or for a new device."""
    draft = await load_draft(visit)
    setup, error = await _build_setup(visit, draft, visit.request.query_params)
    return await _render_setup(visit, draft, setup, error)


async def submit_fence_setup(visit: RequestContext) -> Response:
    """Apply the fencing form to the draft, or test its device without saving anything."""
    draft, submitted = await load_draft(visit), await visit.read_form()
    document, entered = draft.document, parse_submission(submitted)
    setup, error = await _build_setup(visit, draft, submitted)
    setup = fence_setup.select_nodes(setup, entered)
    setup = fence_setup.add_custom_field(setup, submitted.get("more-name", "").strip())
    typed = trim_submission(setup.fields, entered)
    errors = (
        *validate_fields(setup.fields, typed),
        *fence_setup.validate_fence_setup(document, setup, typed),
    )
    result = await try_edit(
        visit,
        draft,
        setup.fields,
        typed,
        errors=errors,
        edit=lambda typed: fence_setup.apply_fence_setup(document, setup, typed).text,
    )
    name, tests = typed.get("name"), {}
    if result.may_save and "test" not in submitted:
        save_edit(visit, draft, result.text, f"fence device {name} {'changed' if setup.device else 'added'}")
        return await redirect_after_edit(visit, build_editor_url(visit, FENCING))
    if result.may_save and not is_offline(visit):
        nodes = [row.name for row in setup.rows if row.is_selected and submitted["test"] in {"", row.name}]
        visit.audit_action = f"test fence device {name} for {', '.join(nodes)}"
        tests = {node: await _test_device(visit, result.text, name, node) for node in nodes}
    setup = fence_setup.refill_fence_setup(setup, entered)
    return await _render_setup(visit, draft, setup, error, messages=result.messages, tests=tests)


async def _build_setup(
    visit: RequestContext, draft: Draft, query: Mapping[str, str]
) -> tuple[FenceSetup, str]:
    """Return the form, and the reason if the agent's metadata is unavailable."""
    document, device, agent = draft.document, None, query.get("agent") or _DEFAULT_AGENT
    if name := query.get("device"):
        try:
            device = require_fence_device(document, name).element
        except MissingElementError as failure:
            raise NotFoundError(str(failure), code="part-gone") from None
        agent = device.get("agent") or ""
    metadata, error = await fetch_agent_metadata(visit, agent, is_fencing=True)
    return fence_setup.build_fence_setup(document, agent, metadata, device), error


async def _test_device(visit: RequestContext, text: str, device: str, node: str) -> DeviceTestResult:
    """Query a node's device from another node, as in a real fencing. Many BMCs are unreachable from their own host."""
    cluster = get_requested_cluster(visit)
    online = (
        {node_status.name for node_status in cluster.status.nodes if node_status.online}
        if cluster.status
        else set()
    )
    reachable = sorted(picture.name for picture in cluster.nodes if picture.daemon is not None)
    tester = min(reachable, key=lambda name: (name == node, name < node), default="")
    command = ("standfast", "fence", "check", "--file", "-", "--json", f"--node={node}", f"--device={device}")
    rows, error = await run_json_query(
        visit,
        command if node in online else (*command, "--may-be-off"),
        tuple[NodeFencePath, ...],
        node=tester,
        within_s=_TEST_S_MAX,
        stdin=text,
    )
    if not rows:
        return DeviceTestResult("unknown", "Not tested", error)
    path = min((row.path for row in rows), key=lambda path: (path.proof is not Proof.FAILED, not path.text))
    tone, word = (
        ("unknown", "Not tested") if path.is_skipped else _FAILED if path.proof is Proof.FAILED else _RESPONDS
    )
    detail = path.text or f"it answers; once it is active, a fence drill on {node} proves it"
    return DeviceTestResult(tone, word, f"From {tester}: {detail}" if tester else detail)


async def _render_setup(
    visit: RequestContext,
    draft: Draft,
    setup: FenceSetup,
    error: str,
    *,
    messages: Sequence[FieldMessage] = (),
    tests: Mapping[str, DeviceTestResult] | None = None,
) -> Response:
    names: tuple[str, ...] = ()
    if not setup.device and visit.request.method == "GET":
        names, _ = await list_fence_agents(visit)
        if is_offline(visit) or not names:  # the nodes' agents are unknown
            names = (*names, *KNOWN_AGENTS)
    return render_editor_page(
        visit,
        "composer/fence_setup.html",
        FENCING,
        draft,
        setup=setup,
        agents=describe_fence_agents(names),
        about=KNOWN_AGENTS.get(setup.agent, ""),
        error=error,
        messages=messages,
        tests=tests or {},
    )


ENDPOINTS = build_editor_endpoints(
    ("GET", "compose/fence-setup", show_fence_setup), ("POST", "compose/fence-setup", submit_fence_setup)
)
