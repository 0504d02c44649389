"""Declarations of the built-in agents that export and import disks over iSCSI."""

from standfast.conf.storage import iscsi
from standfast.quantities import convert_to_seconds
from standfast.resources.agent import Parameter
from standfast.resources.declaration import (
    AgentDeclaration,
    RequiredProgram,
    declare_actions,
    declare_name_parameter,
)
from standfast.resources.value_rules import (
    PATH,
    ParameterRole,
    Rule,
    make_identity_parameter_rule,
    require_for_start,
)

_CHAP = (
    Parameter("chap_user", "CHAP user name"),
    Parameter("chap_password", "CHAP password of at least 12 characters"),
)
_REQUIRED = make_identity_parameter_rule(iscsi.check_value)
_OPTIONAL = Rule(ParameterRole.START, iscsi.check_value)

EXPORT = AgentDeclaration(
    type=iscsi.EXPORT,
    module="storage.iscsi_export",
    shortdesc="A block device that is exported as an iSCSI target",
    parameters=(
        declare_name_parameter("A name for the export", unique=True),
        Parameter("device", "Path of the block device", unique=True, required=True),
        Parameter("target", "Target name, which also determines the disk's WWID", unique=True, required=True),
        Parameter("portal", "The service's virtual IP, with an optional port", required=True),
        Parameter(
            "initiators", "Allowed initiator names; cluster means all nodes", default=iscsi.CLUSTER_INITIATORS
        ),
        *_CHAP,
    ),
    # Both depths read the device, which may pause while multipath changes paths. Configurations may name depth 10.
    # The interval is short because initiators get a lost device's errors until a monitor stops the export.
    actions=declare_actions(60, 60, (0, 2, 60), (10, 60, 60)),
    maxinstances=1,
    rules={
        "device": require_for_start(PATH),
        **dict.fromkeys(("target", "portal"), _REQUIRED),
        **dict.fromkeys(("initiators", "chap_user", "chap_password"), _OPTIONAL),
    },
    is_overridable=True,
)

IMPORT = AgentDeclaration(
    type=iscsi.IMPORT,
    module="storage.iscsi_import",
    shortdesc="An iSCSI disk that is attached to the service's owner",
    parameters=(
        declare_name_parameter(f"The disk's name in {iscsi.LINK_DIRECTORY}", unique=True),
        Parameter("portal", "The target's IP address, with an optional port", required=True),
        Parameter("target", "Target name", required=True),
        Parameter("lun", "Logical unit number (default: 0)", content="integer"),
        Parameter(
            "initiator", "Initiator name, or system for open-iscsi's (default: derived from the node name)"
        ),
        *_CHAP,
        Parameter(
            "timeout",
            "Seconds that I/O waits for a lost target",
            default=str(iscsi.DEFAULT_TIMEOUT_S),
            content="integer",
        ),
    ),
    actions=declare_actions(120, 120, (0, 10, 20)),
    maxinstances=1,
    rules={
        **dict.fromkeys(("name", "target", "portal"), _REQUIRED),
        **dict.fromkeys(("lun", "initiator", "chap_user", "chap_password"), _OPTIONAL),
        "timeout": Rule(ParameterRole.START, iscsi.check_value, normalize=convert_to_seconds),
    },
    program=RequiredProgram("open-iscsi", ("iscsiadm",)),
    is_overridable=True,
)

ISCSI = (EXPORT, IMPORT)
