"""The Fencing page: the state, devices, methods and history of fencing, for a cluster or an offline file."""

from shlex import join

from starlette.responses import Response

from standfast.console.composer.fencing_overview import list_fence_devices, list_node_fence_configs
from standfast.console.http_errors import NotFoundError
from standfast.console.pages.editor.config_view import get_config_view
from standfast.console.pages.editor.editing import FENCING, render_editable_page
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.web.request_context import RequestContext


def show_fencing(visit: RequestContext, layout: str) -> Response:
    """Show the fence devices with their checks, the methods of each node, and the fencing history."""
    config = get_config_view(visit)
    return render_editable_page(
        visit,
        "fencing.html",
        FENCING,
        config,
        layout=layout,
        devices=list_fence_devices(config.document) if config.document else (),
        nodes=list_node_fence_configs(config.document) if config.document else (),
        moved=visit.request.query_params.get("moved", ""),
    )


async def check_node_fencing(visit: RequestContext) -> Response:
    """Check one node's fence devices from all nodes, using the active configuration and without fencing it."""
    name = (await visit.read_form()).get("node", "")
    if all(node.name != name for node in get_requested_cluster(visit).nodes):
        raise NotFoundError(f'node "{name}" does not exist', code="node-gone")
    command = ("standfast", "fence", "check", name)
    visit.audit_action = join(command)
    return visit.redirect(
        f"/tasks/{visit.console.commands.start_task(visit.cluster, command, visit.requester).id}"
    )
