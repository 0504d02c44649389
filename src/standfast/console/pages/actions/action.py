"""An action that a user can start in the console: its command, and the preview that is derived from it. Pure."""

from collections.abc import Mapping
from shlex import join

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.remote_access import convert_to_dry_run, get_required_permission
from standfast.console.cluster_picture import ClusterPicture
from standfast.wire.control.protocol import Status
from standfast.wire.management.ricci import Right
from standfast.wire.protocol_versions import (
    PROTOCOL_VERSION_MIN,
    SAFE_DEFAULTS_SINCE,
)
from standfast.wire.remedy_names import PRIMARY_COMMANDS

ANYWHERE = ""  # a command that any member can run
_JSON_PLANS = (
    "clusvcadm ",
    *(f"standfast {word} " for word in ("service", "config")),
    "standfast node standby",
    "standfast node unstandby",
)
# By action: the protocol version of the release that gave its command the option --force.
_FORCIBLE_SINCE = {
    **dict.fromkeys(("move", "restart", "stop", "reload", "ban", "drain"), PROTOCOL_VERSION_MIN),
    **dict.fromkeys(
        (
            "unban",
            "remove-ban",
            "undrain",
            "shutdown",
            "reboot",
            "rollback",
            "test",
            "upgrade",
            "clone",
            "unclone",
        ),
        SAFE_DEFAULTS_SINCE,
    ),
}

Values = Mapping[str, str]
"""What the user has entered in an action's fields, by field name."""
NO_VALUES: Values = {}


class ActionField(Struct, frozen=True, kw_only=True):
    """An input of an action: free text, or a list of `choices` that maps values to labels."""

    name: str
    label: str
    choices: Mapping[str, str] = {}
    hint: str = ""
    is_required: bool = False
    is_free_text: bool = False  # it may begin with "-", because the command gets it after "="


class Action(Struct, frozen=True, kw_only=True):
    """An action that a user can start. `key` and `name` identify it in URLs, and `verb` is its button label.

    The command runs on `node`, and those of `followed_by` afterwards, in the same task. `targets` lists the selectable
    nodes and `target` is the selected one. `acknowledgement` is what the user must confirm having verified. `forecast`
    is only for a command that has no dry run in some release: it is the query that predicts its effects, or empty if
    there is none.
    """

    key: str
    name: str
    verb: str
    title: str
    arguments: tuple[str, ...]
    forecast: tuple[str, ...] | None = None
    node: str = ANYWHERE
    fields: tuple[ActionField, ...] = ()
    followed_by: tuple[Action, ...] = ()
    notes: tuple[str, ...] = ()
    targets: tuple[str, ...] = ()
    target: str = ""
    acknowledgement: str = ""
    is_grave: bool = False  # disruptive or irreversible
    has_slow_checks: bool = False  # may be confirmed although its dry run takes too long for a page
    preset: Values = {}  # the values of `fields` with which its link opens the confirmation
    is_listed: bool = True  # False: no page offers it, but its URL works

    @property
    def command(self) -> str:
        """The command as a person types it."""
        return join(self.arguments)

    @property
    def preview(self) -> tuple[str, ...]:
        """The command that shows the effects and changes nothing; empty if `notes` describes them all."""
        return build_preview(self.arguments) if self.forecast is None else self.forecast

    @property
    def has_form(self) -> bool:
        """Whether the fields are entered on a page of their own, before the confirmation."""
        return any(field.is_required for field in self.fields)

    @property
    def statements(self) -> tuple[str, ...]:
        """What the confirmation says, apart from the predicted effects."""
        return self.title, self.acknowledgement, *self.notes

    def allowed(self, rights: frozenset[Right]) -> bool:
        """Whether these permissions allow the action."""
        return get_required_permission(self.arguments) in rights


def build_forced_action(cluster: ClusterPicture, action: Action) -> Action | None:
    """Return the action with --force, or None if its command lacks that option on some member."""
    arguments = (*action.arguments, "--force")
    if not (
        action.key in _FORCIBLE_SINCE
        and supports_protocol(cluster, _FORCIBLE_SINCE[action.key])
        and get_required_permission(arguments)
    ):
        return None
    return replace(
        action,
        arguments=arguments,
        forecast=action.forecast and (*(word for word in action.forecast if word != "--force"), "--force"),
        acknowledgement="I accept that data may be lost, or that a service may not start again",
        is_grave=True,
    )


def build_preview(arguments: tuple[str, ...]) -> tuple[str, ...]:
    """Return the dry run of a command, with JSON output if the console can read that; empty if it has none."""
    if get_required_permission(arguments) in (None, Right.VIEW) or not (
        dry_run := convert_to_dry_run(arguments)
    ):
        return ()
    command = join(arguments[:3])
    has_json_plan = command.startswith(_JSON_PLANS) and not command.endswith((" confirm-stopped", " reload"))
    return (*dry_run, "--json") if has_json_plan and "--json" not in dry_run else dry_run


def has_cluster_state(cluster: ClusterPicture) -> bool:
    """Whether the status comes from a node that has the cluster's state."""
    return cluster.status is not None and cluster.status.has_state


def supports_protocol(cluster: ClusterPicture, version: int) -> bool:
    """Whether all members run a release with at least this protocol version."""
    return cluster.status is not None and cluster.status.protocol >= version


def format_equivalent_command(arguments: tuple[str, ...]) -> str:
    """Return a command for display: the primary one with the same effect."""
    if primary := PRIMARY_COMMANDS.get(join(arguments[:2])):
        return join((*primary.split(), *arguments[2:]))
    return join(arguments)


def list_eligible_nodes(status: Status | None) -> tuple[str, ...]:
    """Return the nodes that can take services."""
    nodes = status.nodes if status else ()
    return tuple(
        node.name
        for node in nodes
        if node.online and node.manager and not node.drained and not node.manager_stopped
    )
