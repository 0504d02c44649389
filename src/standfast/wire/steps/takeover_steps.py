"""The journal and the node steps of a takeover from Pacemaker. See docs/dev/decisions/pacemaker-takeover.md."""

from enum import StrEnum

from msgspec import Struct

from standfast.decoding import UnreadableError, from_json
from standfast.errors import RefusedError
from standfast.wire.attributes import NodeAttribute

JOURNAL_FILE = "takeover/journal.json"  # in the state directory
JOURNAL_BYTES_MAX = 16 * 1024 * 1024
CIB_FILE = "takeover/cib.xml"
MAINTENANCE_PURPOSE = "standfast import pacemaker --takeover or --revert"


class Stage(StrEnum):
    """A stage of a takeover or of its reversal, in order. One begins when the last is complete on all nodes."""

    PAUSE_PACEMAKER = "pause-pacemaker"
    STOP_PACEMAKER = "stop-pacemaker"
    STOP_COROSYNC = "stop-corosync"
    INSTALL_STANDFAST = "install-standfast"
    START_STANDFAST = "start-standfast"
    RESUME_STANDFAST = "resume-standfast"
    ADOPT_UNITS = "adopt-units"
    TAKEN_OVER = "taken-over"

    PAUSE_STANDFAST = "pause-standfast"
    REMOVE_STANDFAST = "remove-standfast"
    START_PACEMAKER = "start-pacemaker"
    RESUME_PACEMAKER = "resume-pacemaker"
    REVERTED = "reverted"


class Place(Struct, frozen=True, order=True):
    """A service, a copy of a clone or a primary role on a node. `service` is the name in cluster.conf."""

    service: str
    node: str
    is_primary: bool = False


class Handover(Struct, frozen=True, kw_only=True):
    """The state that one cluster manager leaves to the other. An attribute without a value is to be deleted."""

    places: tuple[Place, ...] = ()
    attributes: tuple[NodeAttribute, ...] = ()
    standby: tuple[str, ...] = ()
    target_roles: dict[str, str] = {}  # by resource ID, for Pacemaker
    boot_ids: dict[str, str] = {}  # transient attributes are valid only for these boots


class Journal(Struct, frozen=True, kw_only=True):
    """Everything needed to resume or revert a takeover. It contains secrets, and every node has a copy.

    The copy with the highest `serial` is current. `owner` identifies the command that wrote it, and `base` is the
    highest serial that this command found when it began.
    """

    stage: Stage
    nodes: tuple[str, ...]
    conf: str = ""
    key: bytes = b""
    services: dict[str, str] = {}  # by Pacemaker's resource ID
    units: tuple[str, ...] = ()  # the systemd units that are resources
    cib: str = ""
    handover: Handover = Handover()
    serial: int = 0
    base: int = 0
    owner: str = ""


def decode_journal(data: bytes, path: str) -> Journal:
    """Decode a node's copy of the journal. Raises RefusedError."""
    try:
        return from_json(data, Journal, bytes_max=JOURNAL_BYTES_MAX)
    except UnreadableError as error:
        text = f"could not read {path}, which is damaged; replace it with another node's copy"
        raise RefusedError(text, code="step-failed") from error


class PacemakerEdit(StrEnum):
    """A change to the running Pacemaker, which one node makes for all."""

    PAUSE = "pause"
    LOAD_HANDOVER = "load-handover"
    REPEAT_FAILED_PROBES = "repeat-failed-probes"
    PIN = "pin"
    RESUME = "resume"


class InspectTakeover(Struct, frozen=True, tag="inspect-takeover", forbid_unknown_fields=True):
    """Return `facts` and `takeover`. With `conf`, also check it and its fence devices on this node."""

    node: str
    conf: str = ""


class InspectPacemaker(Struct, frozen=True, tag="inspect-pacemaker", forbid_unknown_fields=True):
    """Return `pacemaker`, after waiting up to `wait_s` for Pacemaker to become idle."""

    wait_s: int = 0


class RunTakeoverStage(Struct, frozen=True, tag="takeover-stage", forbid_unknown_fields=True):
    """Store the journal and, unless `store_only` is set, do this node's part of its stage."""

    journal: Journal
    store_only: bool = False


class EditPacemaker(Struct, frozen=True, tag="edit-pacemaker", forbid_unknown_fields=True):
    """Store the journal and change the CIB. `pins` maps resource IDs to nodes."""

    journal: Journal
    edit: PacemakerEdit
    pins: dict[str, str] = {}


TakeoverStep = InspectTakeover | InspectPacemaker | RunTakeoverStage | EditPacemaker


class TakeoverFacts(Struct, frozen=True, kw_only=True):
    """The state of a machine that concerns a takeover."""

    journal: Journal | None = None
    boot_id: str = ""
    runs_pacemaker: bool = False  # as a systemd unit
    uses_dlm: bool = False
    uses_sbd: bool = False
    drbd_files: tuple[str, ...] = ()  # those that name Pacemaker's fence handlers
    warnings: tuple[str, ...] = ()
    missing_sbd_settings: tuple[str, ...] = ()  # assignments without which sbd needs Pacemaker
    agent_variables: tuple[
        str, ...
    ] = ()  # the names of those that Pacemaker's environment file passes to agents


class PlannedOperation(Struct, frozen=True):
    """An action in Pacemaker's next transition. `resource` is "" for fencing."""

    action: str
    resource: str
    node: str


class PacemakerFacts(Struct, frozen=True, kw_only=True):
    """The state of the running Pacemaker. `cib` contains secrets."""

    cib: str
    corosync_conf: str = ""
    planned: tuple[PlannedOperation, ...] = ()  # if maintenance mode were off; without recurring monitors
    always_managed: tuple[str, ...] = ()  # resources that maintenance mode would not cover
