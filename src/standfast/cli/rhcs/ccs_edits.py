"""The table of `ccs` editing commands, with the edit function and arguments of each."""

from msgspec import Struct

from standfast.conf.edit import ccs_edits, ccs_service_edits
from standfast.conf.edit.ccs_edits import (
    Edit,
    make_append_edit,
    make_multicast_edit,
    make_removal_edit,
    make_section_attributes_edit,
)

ANY = 1000  # the argument limit of a variadic verb


class EditCommand(Struct, frozen=True):
    """An editing command: its function, its argument synopsis and the allowed number of arguments."""

    edit: Edit
    synopsis: str
    min_arguments: int
    max_arguments: int = ANY
    replaces: tuple[str, ...] = ()  # the path of the element whose attributes are all replaced


def _make_section_edit_command(section: str) -> EditCommand:
    return EditCommand(make_section_attributes_edit(section), "[KEY=VALUE]...", 0, replaces=(section,))


VERBS: dict[str, EditCommand] = {
    "rmnode": EditCommand(ccs_edits.remove_node, "NODE", 1, 1),
    "addalt": EditCommand(ccs_edits.add_altname, "NODE ALTNAME [NODE ALTNAME]... [KEY=VALUE]...", 2),
    "rmalt": EditCommand(ccs_edits.remove_altname, "NODE...", 1),
    "addfencedev": EditCommand(ccs_edits.apply_addfencedev, "DEVICE agent=AGENT [KEY=VALUE]...", 2),
    "rmfencedev": EditCommand(ccs_edits.apply_rmfencedev, "DEVICE", 1, 1),
    "addmethod": EditCommand(ccs_edits.add_method, "METHOD NODE", 2, 2),
    "rmmethod": EditCommand(ccs_edits.remove_method, "METHOD NODE", 2, 2),
    "addfenceinst": EditCommand(
        ccs_edits.add_fence_instance, "DEVICE NODE METHOD [KEY=VALUE]... [--nounfence]", 3
    ),
    "rmfenceinst": EditCommand(ccs_edits.remove_fence_instance, "DEVICE NODE METHOD", 3, 3),
    "addunfenceinst": EditCommand(ccs_edits.add_unfencing, "DEVICE NODE [KEY=VALUE]...", 2),
    "rmunfenceinst": EditCommand(ccs_edits.remove_unfencing, "DEVICE NODE", 2, 2),
    "addfailoverdomain": EditCommand(
        ccs_edits.add_domain, "DOMAIN [restricted] [ordered] [nofailback]", 1, 4
    ),
    "rmfailoverdomain": EditCommand(ccs_edits.remove_domain, "DOMAIN", 1, 1),
    "addfailoverdomainnode": EditCommand(ccs_edits.set_domain_member, "DOMAIN NODE [PRIORITY]", 2, 3),
    "rmfailoverdomainnode": EditCommand(ccs_edits.remove_domain_member, "DOMAIN NODE", 2, 2),
    "addresource": EditCommand(ccs_service_edits.add_resource, "TYPE KEY=VALUE...", 2),
    "rmresource": EditCommand(ccs_service_edits.remove_resource, "TYPE KEY=VALUE...", 2),
    "addservice": EditCommand(
        ccs_service_edits.make_add_service_edit("service"), "SERVICE [KEY=VALUE]...", 1
    ),
    "rmservice": EditCommand(ccs_service_edits.make_remove_service_edit("service"), "SERVICE", 1, 1),
    "addvm": EditCommand(ccs_service_edits.make_add_service_edit("vm"), "VM [KEY=VALUE]...", 1),
    "rmvm": EditCommand(ccs_service_edits.make_remove_service_edit("vm"), "VM", 1, 1),
    "addsubservice": EditCommand(ccs_service_edits.add_subservice, "SERVICE PATH [KEY=VALUE]...", 2),
    "rmsubservice": EditCommand(ccs_service_edits.remove_subservice, "SERVICE PATH", 2, 2),
    "addaction": EditCommand(ccs_service_edits.add_action, "SERVICE PATH name=ACTION [KEY=VALUE]...", 3),
    "rmaction": EditCommand(ccs_service_edits.remove_action, "SERVICE PATH KEY=VALUE...", 3),
    "setquorumd": _make_section_edit_command("quorumd"),
    "addheuristic": EditCommand(make_append_edit(("quorumd",), "heuristic"), "KEY=VALUE...", 1),
    "rmheuristic": EditCommand(make_removal_edit(("quorumd",), "heuristic"), "[KEY=VALUE]...", 0),
    "settotem": _make_section_edit_command("totem"),
    "setcman": _make_section_edit_command("cman"),
    "setdlm": _make_section_edit_command("dlm"),
    "setrm": _make_section_edit_command("rm"),
    "setfencedaemon": _make_section_edit_command("fence_daemon"),
    "setlogging": _make_section_edit_command("logging"),
    "addlogging": EditCommand(make_append_edit(("logging",), "logging_daemon"), "KEY=VALUE...", 1),
    "rmlogging": EditCommand(make_removal_edit(("logging",), "logging_daemon"), "[KEY=VALUE]...", 0),
    "setmulticast": EditCommand(
        make_multicast_edit("multicast"), "[ADDRESS [KEY=VALUE]...]", 0, replaces=("cman", "multicast")
    ),
    "setaltmulticast": EditCommand(
        make_multicast_edit("altmulticast"), "[ADDRESS [KEY=VALUE]...]", 0, replaces=("cman", "altmulticast")
    ),
    "setuidgid": EditCommand(make_append_edit((), "uidgid"), "KEY=VALUE...", 1),
    "rmuidgid": EditCommand(make_removal_edit((), "uidgid"), "[KEY=VALUE]...", 0),
}
