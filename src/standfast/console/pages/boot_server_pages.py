"""Pages for the boot servers of diskless nodes."""

from starlette.responses import Response

from standfast.boot.server.boot_overview import list_recommended_actions
from standfast.console.nodes.pairing import parse_address
from standfast.console.pages.membership_pages import show_pairing_form
from standfast.console.pages.page_rendering import render_page
from standfast.console.web.request_context import RequestContext


def show_boot_server(visit: RequestContext, layout: str) -> Response:
    """One boot server: its programs, its machines, and those that it does not know."""
    found = visit.console.boot_servers.get(visit.path_params["server"])
    return render_page(
        visit,
        "boot_server.html",
        layout=layout,
        server=found,
        todo=list_recommended_actions(found.status) if found.heard_ms else (),
    )


async def show_add_form(visit: RequestContext) -> Response:
    """Show the form for a boot server's address and pairing code."""
    return show_pairing_form(visit, "/boot-servers/add", "Add a boot server", "the boot server")


async def add_boot_server(visit: RequestContext) -> Response:
    """Pair a boot server and show its page."""
    fields = await visit.read_form()
    address = parse_address(fields.get("address", ""))
    visit.audit_action = f"add the boot server {address.shown}"
    found = await visit.console.boot_servers.add(address, fields.get("code", ""))
    return visit.redirect(f"/boot-servers/{found.id}")


async def confirm_unregister(visit: RequestContext) -> Response:
    """Ask for confirmation before removing a boot server from the console."""
    found = visit.console.boot_servers.get(visit.path_params["server"])
    return render_page(
        visit,
        "confirm.html",
        title=f"Remove {found.name} from this console",
        found=None,
        notes=("The boot server keeps running and is unpaired from this console.",),
        acknowledgement="",
        verb="Remove from console",
        action=f"/boot-servers/{found.id}/forget",
        back=f"/boot-servers/{found.id}",
    )


async def unregister_boot_server(visit: RequestContext) -> Response:
    """Remove a boot server from the console."""
    found = visit.console.boot_servers.get(visit.path_params["server"])
    visit.audit_action = f"remove the boot server {found.name} from the console"
    await visit.console.boot_servers.remove(found.id)
    return visit.redirect("/")
