"""What may be run through a management agent: each command's permission, options and arguments. The rest is denied.

A command can have several forms; the first that fits a command line applies. Any flag of an option stands for all its
spellings. Omit options that print secrets, run a program, log in to another machine or write a file.
"""

from standfast.wire.management.ricci import Right


class RemoteForm:
    """One permitted form of a command.

    `allows` and `requires` list options by flag, and arguments as `<placeholder>`. `dry_run` is the option with which
    this form changes nothing; it is also allowed.
    """

    def __init__(self, right: Right, allows: str = "", *, requires: str = "", dry_run: str = "") -> None:
        self.right, self.dry_run = right, dry_run
        self.required = frozenset(requires.split())
        self.allowed = frozenset(f"{allows} {requires} {dry_run}".split())


_VIEW, _CONFIG, _NODE, _SERVICE = Right.VIEW, Right.CONFIG, Right.NODE_CMD, Right.SERVICE_CMD
_CHANGE = "--yes --json --wait --timeout"
_CLUSTAT = "-i -I -l -m -s -v -x -Q -f --json"
_ANY_CONFIG = "-n --json --yes"  # every subcommand of `standfast config` accepts these
_ANY_REPORT = "--since --until --u --service --node --user --incident --summary --verbose --json --html"
_ANY_FENCE = "--json --last --yes"
_SERVICE_OPERATION = RemoteForm(_SERVICE, f"<service> {_CHANGE}", dry_run="-n")
_INTERRUPTION = RemoteForm(_SERVICE, f"<service> --force {_CHANGE}", dry_run="-n")
_NODE_MAINTENANCE = RemoteForm(_NODE, "<node> --yes --json", dry_run="-n")


def _edit(allows: str) -> RemoteForm:
    return RemoteForm(_CONFIG, f"{allows} --force --rollback-on-failure {_CHANGE}", dry_run="-n")


_CONSTRAINT = _edit("<service> <prefer|require|colocate|separate|after> <target>")

# fmt: off
REMOTE_FORMS: tuple[tuple[str, RemoteForm], ...] = (
    ("clustat", RemoteForm(_VIEW, _CLUSTAT)),
    ("ccs", RemoteForm(_VIEW, "<word>", requires="--json --lsfenceopts")),
    ("ccs", RemoteForm(_VIEW, "<word>", requires="--json --lsresourceopts")),
    ("standfast status", RemoteForm(_VIEW, f"<service> --summary --all --watch {_CLUSTAT}")),
    ("standfast wait", RemoteForm(_VIEW, "<service> --timeout --json")),
    ("standfast problem list", RemoteForm(_VIEW, "--json")),
    ("standfast doctor", RemoteForm(_VIEW, "--json")),
    ("standfast report", RemoteForm(_VIEW, _ANY_REPORT)),
    ("standfast report --events", RemoteForm(_VIEW, "-n --since --until --json")),
    ("standfast why", RemoteForm(_VIEW, "<service> <node> --verbose --at --json")),
    ("standfast why --node", RemoteForm(_VIEW, "<node> --verbose --at --json")),
    ("standfast forecast", RemoteForm(_VIEW, "<node> --json")),
    ("standfast cluster version", RemoteForm(_VIEW, "--back-to")),
    ("standfast lock list", RemoteForm(_VIEW, "--json")),
    ("standfast replica status", RemoteForm(_VIEW, "<service> --json")),
    ("standfast replica history", RemoteForm(_VIEW, "<service> --json")),
    ("standfast node attribute list", RemoteForm(_VIEW, "--node --cluster --json")),
    ("standfast node attribute get", RemoteForm(_VIEW, "<name> --node --cluster --json")),
    ("standfast fence history", RemoteForm(_VIEW, f"<node> {_ANY_FENCE}")),
    ("standfast fence check", RemoteForm(_VIEW, f"<node> {_ANY_FENCE}", requires="--last")),
    ("standfast config check", RemoteForm(_VIEW, "<file> --json --programs")),
    ("standfast forecast --file", RemoteForm(_VIEW, "<file> --online --running --attribute --json")),
    ("standfast cluster ports", RemoteForm(_VIEW, "<file> --nftables --firewalld --metrics --json")),
    ("standfast config history", RemoteForm(_VIEW, _ANY_CONFIG)),
    ("standfast config show", RemoteForm(_VIEW, f"<version> {_ANY_CONFIG}")),
    ("standfast config diff", RemoteForm(_VIEW, f"<old> <new> {_ANY_CONFIG}")),
    ("standfast config example", RemoteForm(_VIEW, _ANY_CONFIG)),
    ("standfast storage status", RemoteForm(_VIEW, "--json")),
    ("standfast balancer status", RemoteForm(_VIEW, "<service> --json")),
    ("standfast cluster link list", RemoteForm(_VIEW, "--json")),
    ("standfast boot status", RemoteForm(_VIEW, "--json")),

    ("clusvcadm", RemoteForm(_SERVICE, "-d -e -F -r -R -M -s -Z -U -c -m -q -v --force --json", dry_run="--plan")),
    ("clusvcadm", RemoteForm(_SERVICE, "-l -u -S -q --json")),
    # A script may print secrets that cluster.conf does not name.
    ("standfast report --events", RemoteForm(_SERVICE, "-n --json", requires="--output")),
    ("standfast service logs", RemoteForm(_SERVICE, "<service> --node --lines --json")),
    ("standfast service move", RemoteForm(_SERVICE, f"<service> <node> -m --preferred --force {_CHANGE}", dry_run="-n")),
    ("standfast service enable", RemoteForm(_SERVICE, f"<service> --node {_CHANGE}", dry_run="-n")),
    ("standfast service disable", _INTERRUPTION),
    ("standfast service restart", _INTERRUPTION),
    ("standfast service reload", RemoteForm(_SERVICE, "<service> --force --yes --json", dry_run="-n")),
    ("standfast resource restart", RemoteForm(_SERVICE, "<service> <resource> --force --yes --json", dry_run="-n")),
    ("standfast service cleanup", RemoteForm(_SERVICE, f"<service> --all {_CHANGE}", dry_run="-n")),
    ("standfast service repair", _SERVICE_OPERATION),
    ("standfast service check", RemoteForm(_SERVICE, "<service> --accept --json")),
    ("standfast service unlock", RemoteForm(_SERVICE, "--json", dry_run="-n")),
    ("standfast service confirm-stopped", RemoteForm(_NODE, "<service> --node -n --yes --json", dry_run="-n")),
    ("standfast service freeze", _SERVICE_OPERATION),
    ("standfast service unfreeze", _SERVICE_OPERATION),
    ("standfast service ban", RemoteForm(_SERVICE, f"<service> <node> --for --force {_CHANGE}", dry_run="-n")),
    ("standfast service clear", RemoteForm(_SERVICE, f"<service> <node> --force {_CHANGE}", dry_run="-n")),

    ("fence_node", RemoteForm(_NODE, "<node> -U -v -O --json")),
    ("fence_ack_manual", RemoteForm(_NODE, "<node> -n -O -e --json")),
    ("standfast node start", RemoteForm(
        _NODE, "--name --engine --wait-quorum --maintenance --no-wait --membership-only --json",
    )),
    ("standfast node stop", RemoteForm(
        _NODE, "--remove --force --no-check --services-only --keep-services --if-leaving --yes --json",
    )),
    ("standfast node reboot", RemoteForm(_NODE, "--force")),
    ("standfast node standby", RemoteForm(_NODE, f"<node> --reason --force {_CHANGE}", dry_run="-n")),
    ("standfast node unstandby", RemoteForm(_NODE, f"<node> --all --force {_CHANGE}", dry_run="-n")),
    ("standfast node maintenance on", _NODE_MAINTENANCE),
    ("standfast node maintenance off", _NODE_MAINTENANCE),
    ("standfast problem acknowledge", RemoteForm(_NODE, "<problem> --for --reason --json", dry_run="-n")),
    ("standfast problem unacknowledge", RemoteForm(_NODE, "<problem> --json", dry_run="-n")),
    ("standfast node restart-daemon", RemoteForm(_NODE)),
    ("standfast node debug", RemoteForm(_NODE, "<on|off> --json", dry_run="-n")),
    ("standfast cluster quorum expect", RemoteForm(_NODE, "<votes> --yes --json", dry_run="-n")),
    ("standfast cluster maintenance on", RemoteForm(_NODE, "--yes --json", dry_run="-n")),
    ("standfast cluster maintenance off", RemoteForm(_NODE, f"--force {_CHANGE}", dry_run="-n")),
    ("standfast cluster test", RemoteForm(_NODE, "--without --result --timeout --force --yes --json", dry_run="-n")),
    ("standfast cluster rollout", RemoteForm(_NODE, requires="--json --redact")),
    ("standfast cluster rollout", RemoteForm(
        _NODE, "--without --may-stop --limit --force", requires="--reboot --no-wait", dry_run="-n",
    )),
    ("standfast fence check", RemoteForm(_NODE, f"<node> {_ANY_FENCE}")),
    ("standfast fence drill", RemoteForm(_NODE, f"<node> --method {_ANY_FENCE}")),
    ("standfast fence node", RemoteForm(_NODE, f"<node> {_ANY_FENCE}")),
    ("standfast fence unfence", RemoteForm(_NODE, "<node> --json", dry_run="-n")),
    ("standfast fence confirm", RemoteForm(_NODE, f"<node> {_ANY_FENCE}")),

    # A bundle has the system journal. With --json, it writes no file.
    ("standfast report --bundle", RemoteForm(_CONFIG, "--since", requires="--json")),
    # A plan tells whether the file has the stored passwords, so it would confirm a guess.
    ("standfast config plan", RemoteForm(_CONFIG, "<file> --json")),
    ("standfast config apply", _edit("<file> --plan --auto-version")),
    ("standfast config apply --full-stop", RemoteForm(_CONFIG, "<file> --yes")),
    ("standfast config get", RemoteForm(_CONFIG, f"<key> --effective {_ANY_CONFIG}")),
    ("standfast config set", _edit("<setting>")),
    ("standfast config declare", _edit("<definition>")),
    ("standfast config rollback", RemoteForm(_CONFIG, f"<version> --force {_CHANGE}", dry_run="-n")),
    # It runs the agents and password scripts that the file names.
    ("standfast fence check --file", RemoteForm(_CONFIG, f"<file> --node --device --may-be-off {_ANY_FENCE}")),
    ("standfast service create", _edit("<service> <setting> --resource")),
    # With --all, <service> is a setting, which could name a file.
    ("standfast service create-nfs", _edit(
        "<service> <setting> --device --mount --address --clients --options --fsid --server"
    )),
    ("standfast service set", _edit("<service> <setting>")),
    ("standfast service rename", _edit("<service> <name>")),
    ("standfast service delete", _edit("<service> --cascade")),
    ("standfast resource add", _edit("<service> <agent> <setting> --before --after --parent --shared")),
    ("standfast resource set", _edit("<service> <resource> <setting>")),
    ("standfast resource move", _edit("<service> <resource> --to --before --after --parent --keep-nested")),
    ("standfast resource remove", _edit("<service> <resource> --cascade --keep-nested --shared")),
    ("standfast balancer create", _edit("<service> <setting>")),
    ("standfast balancer weight", _edit("<service> <server> <weight> --name")),
    ("standfast balancer add", _edit("<service> <server> --name")),
    ("standfast balancer drain", _edit("<service> <server> --name")),
    ("standfast balancer undrain", _edit("<service> <server> --name")),
    ("standfast balancer remove", _edit("<service> <server> --name")),
    ("standfast constraint add", _CONSTRAINT),
    ("standfast constraint set", _CONSTRAINT),
    ("standfast constraint remove", _CONSTRAINT),
    ("standfast constraint domain add", _edit("<domain> <node>")),
    ("standfast constraint domain set", _edit("<domain> <node>")),
    ("standfast constraint domain remove", _edit("<domain>")),
    ("standfast fence device add", _edit("<device> <agent> <setting> --node --method --level --unfence")),
    ("standfast fence device set", _edit("<device> <setting> --node --method --level --unfence")),
    ("standfast fence device remove", _edit("<device> --node")),
    ("standfast fence watchdog enable", RemoteForm(_CONFIG, "--force --yes --json", dry_run="-n")),
    ("standfast fence watchdog disable", RemoteForm(_CONFIG, "--yes --json", dry_run="-n")),
    ("standfast cluster link add", _edit("<setting>")),
    ("standfast cluster link set", _edit("<number> <setting>")),
    ("standfast cluster link remove", _edit("<number>")),
    ("standfast node set", _edit("<node> <setting>")),
    ("standfast node healthcheck add", _edit("<attribute> <setting> --service --keep-running")),
    ("standfast node healthcheck set", _edit("<attribute> <setting> --service --keep-running")),
    ("standfast node healthcheck remove", _edit("<attribute>")),
    ("standfast service clone", _edit("<service> <setting>")),
    ("standfast service unclone", _edit("<service>")),
    ("standfast node attribute set", RemoteForm(
        _CONFIG, "<name> <value> --node --cluster --transient --force", dry_run="-n",
    )),
    ("standfast node attribute delete", RemoteForm(
        _CONFIG, "<name> --node --cluster --transient --force", dry_run="-n",
    )),
    ("standfast replica adopt", RemoteForm(
        _CONFIG,
        "<server> --replicas --address --read-address --replication --requires --health-port --name --data "
        "--force --yes --json",
        dry_run="-n",
    )),
    ("standfast replica mirror", RemoteForm(
        _CONFIG, "<name> <node=disk> --mount --fstype --addresses --yes --json", dry_run="-n",
    )),
    ("standfast replica promote", RemoteForm(_CONFIG, "<service> <node> --site --force --yes --json", dry_run="-n")),
    ("standfast replica follow", RemoteForm(
        _CONFIG, "<service> --upstream --upstream-port --force --yes --json", dry_run="-n",
    )),
    ("standfast replica reseed", RemoteForm(_CONFIG, "<service> <node> --yes", dry_run="-n")),
    ("standfast directory set-aside", RemoteForm(_CONFIG, "<id> --restore --drop --json", dry_run="-n")),
    ("standfast directory promote", RemoteForm(_CONFIG, "<service> <node> --force", dry_run="-n")),
    # These run programs of the caller's choice as the database's user. A change of cluster.conf can do so as root.
    ("standfast replica create", RemoteForm(
        _CONFIG,
        "<server> --replicas --address --read-address --replication --requires --health-port --name --data "
        "--bindir --port --initdb --from-command --restore-command --yes --json",
        dry_run="-n",
    )),
    ("standfast replica restore", RemoteForm(
        _CONFIG,
        "<service> --restore-command --target-time --target-name --target-lsn --target-timeline --node --yes --json",
        requires="--command", dry_run="-n",
    )),
    ("standfast replica upgrade", RemoteForm(
        _CONFIG, "<service> --directory --jobs --clone --force --yes --json", requires="--bindir", dry_run="-n",
    )),
    ("standfast replica set", RemoteForm(_CONFIG, "<setting> --reset --service --yes --json", dry_run="-n")),
    ("standfast replica settings", RemoteForm(_CONFIG, "--service --json")),
    ("standfast replica declare", RemoteForm(_CONFIG, "<service> <node> --yes --json", dry_run="-n")),
    ("standfast replica revert", RemoteForm(_CONFIG, "<service> --yes --json", dry_run="-n")),
    ("standfast replica confirm", RemoteForm(_CONFIG, "<service> --yes --json", dry_run="-n")),
    ("standfast storage check", RemoteForm(_CONFIG, "<device>")),
    ("standfast storage quorum-disk list", RemoteForm(_CONFIG, "--json")),
    ("standfast storage create", RemoteForm(
        _CONFIG, "<name> <device> <mountpoint> --lvm --journals --options --overwrite --yes", dry_run="-n",
    )),
    ("standfast storage grow", RemoteForm(_CONFIG, "<path> --size --yes", dry_run="-n")),
    ("standfast storage enable", RemoteForm(_CONFIG, "<feature> --label --device --yes", dry_run="-n")),
    ("standfast storage quorum-disk init", RemoteForm(_CONFIG, "<device> --label --yes --json", dry_run="-n")),
    ("standfast storage disable", RemoteForm(_CONFIG, "<feature> --yes", dry_run="-n")),
)
# fmt: on

FILE_PLACEHOLDERS = frozenset({"file", "definition"})
"""Values that name a file. Only "-" is accepted: the caller sends the text, or receives it."""

SLASH_PLACEHOLDERS = frozenset(
    {"address", "device", "directory", "label", "mountpoint", "name", "node=disk", "options"}
    | {"node:name=value", "path", "problem", "reason", "service", "service=node", "setting", "value"}
    | {"lsn", "shell-command"}  # the latter is only for forms that need the permission to configure
)
"""Values that may contain a slash, because the command does not show or run a file of that name."""
