"""ccs: the RHEL 6 configuration command. It edits a file (-f) or, with immediate effect, the running cluster.

Exit status: 0 on success, 1 if refused, 2 for a usage error or an invalid value.
"""

import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TextIO

from msgspec import Struct

from standfast.cli.config.edit_warnings import list_edit_warnings, list_removed_attributes
from standfast.cli.options import OptionError, read_options, render_usage
from standfast.cli.rhcs.ccs_agents import list_fence_agents, list_resource_agents, render_agents_json
from standfast.cli.rhcs.ccs_edits import VERBS
from standfast.cli.rhcs.ccs_lists import LISTINGS
from standfast.cli.rhcs.ccs_tool_update import list_edit_refusals, update_cluster_config
from standfast.cli.rhcs.ccs_usage import OTHER_VERBS, UNSUPPORTED_VERBS
from standfast.command_line.dispatch import dispatch_command
from standfast.conf.checks.findings import Level, render_finding, split_new_findings
from standfast.conf.checks.machine import FactCollector
from standfast.conf.edit import ccs_edits
from standfast.conf.edit.versions import compute_next_version, increment_config_version, set_config_version
from standfast.conf.load import load_document
from standfast.conf.nodes import read_config_version
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.conf.syntax.schema import render_schema
from standfast.conf.syntax.write import render_canonical_xml
from standfast.errors import ConfError, StandfastError
from standfast.linux.command_wrapper import run_cli_main
from standfast.operations.config.active import read_editable_conf, read_running_conf
from standfast.operations.daemon_client import Ask, extract_status, make_daemon_client
from standfast.text import replace_unprintable
from standfast.this_machine import conf_file
from standfast.this_machine.facts import collect_machine_facts
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.control.protocol import GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, Paths, paths_under

PROGRAM = "ccs"
BAD_VALUE = 2
LOCAL_NAMES = frozenset({"localhost", "127.0.0.1", "::1"})
OPTIONS = (
    *("nodeid=", "votes=", "show-secrets", "activate", "ignore", "help", "usealt", "nounfence"),
    *("noenable", "nodisable", "json"),
)


class CcsContext(Struct, frozen=True, kw_only=True):
    """The context of a ccs command. `file` is None for the running cluster, whose local cluster.conf is `path`."""

    ask: Ask
    see: FactCollector
    out: TextIO
    err: TextIO
    environ: Mapping[str, str]
    path: str
    file: str | None
    options: Mapping[str, str]

    def read(self, read_active: Callable[[Ask, Paths], bytes] = read_running_conf) -> Document:
        """Read the given file, or the active configuration."""
        data = conf_file.read_file(self.path, BYTES_MAX) if self.file else read_active(self.ask, self.paths)
        return parse(self.path, data)

    @property
    def paths(self) -> Paths:
        """The node's files."""
        return paths_under(self.environ.get(PREFIX_VARIABLE, ""))


def main(
    argv: Sequence[str], ask: Ask, see: FactCollector, out: TextIO, err: TextIO, *, environ: Mapping[str, str]
) -> int:
    """Run the command and return its exit status."""
    words = (*VERBS, *LISTINGS, *OTHER_VERBS, *UNSUPPORTED_VERBS)
    try:
        options, rest = read_options(
            PROGRAM, argv, "f:h:p:ibd", (*words, *OPTIONS, "file=", "host=", "password=")
        )
        given = dict(options)
        if "--help" in given or not argv:
            out.write(render_usage(PROGRAM))
            return 0 if argv else BAD_VALUE
        verb = _select_verb([name[2:] for name in given if name[2:] in words])
        _require_local_host(given.get("-h") or given.get("--host") or "localhost", environ)
    except OptionError as error:
        err.write(f"{error}\n")
        return BAD_VALUE
    file = given.get("-f") or given.get("--file")
    path = file or paths_under(environ.get(PREFIX_VARIABLE, "")).cluster_conf
    session = CcsContext(
        ask=ask,
        see=see,
        out=out,
        err=err,
        environ=environ,
        path=path,
        file=file,
        options=given,
    )
    try:
        return _run_verb(session, verb, rest)
    except OSError as error:
        err.write(f"{PROGRAM}: {path}: {error.strerror or error}\n")
    except StandfastError as error:
        err.write(f"{PROGRAM}: {error}\n")
        return BAD_VALUE if error.code == "bad-value" else 1
    return 1


def run() -> int:
    """Run ccs as a program."""
    see = partial(collect_machine_facts, os.environ)
    ask = make_daemon_client(os.environ)
    return run_cli_main(
        PROGRAM,
        lambda out, err: main(sys.argv[1:], ask, see, out, err, environ=os.environ),
    )


def _select_verb(found: Sequence[str]) -> str:
    if len(found) != 1:
        said = " and ".join(f"--{name}" for name in found)
        raise OptionError(f"{PROGRAM}: {said or 'no verb'} given; choose one (ccs --help lists them)")
    if found[0] in UNSUPPORTED_VERBS:
        raise OptionError(f"{PROGRAM}: --{found[0]} is not supported; {UNSUPPORTED_VERBS[found[0]]}")
    return found[0]


def _require_local_host(name: str, environ: Mapping[str, str]) -> None:
    own = os.uname().nodename
    if name not in LOCAL_NAMES | {own, own.partition(".")[0], find_node_name(environ)}:
        raise OptionError(
            f"{PROGRAM}: {name} is not this node, and remote hosts are not supported; run this on any "
            "node of the cluster, without -h"
        )


def _run_verb(session: CcsContext, verb: str, words: Sequence[str]) -> int:
    if verb in VERBS:
        rule = VERBS[verb]
        if not rule.min_arguments <= len(words) <= rule.max_arguments:
            raise ccs_edits.make_bad_value_error(f"--{verb} takes {rule.synopsis or 'no arguments'}")
        if verb == "addfenceinst":
            return _edit_and_activate(session, lambda document: _add_fence_instance(session, document, words))
        return _edit_and_activate(session, lambda document: rule.edit(document, words), verb)
    if verb in LISTINGS:
        root = session.read()
        shown = root if _should_show_secrets(session) else redact_document(root)
        session.out.writelines(f"{line}\n" for line in LISTINGS[verb](shown.root))
        return 0
    return _run_special_verb(session, verb, words)


def _add_fence_instance(session: CcsContext, document: Document, words: Sequence[str]) -> Document:
    if "--nounfence" in session.options:
        return ccs_edits.add_instance_without_unfencing(document, words)
    return ccs_edits.add_fence_instance(document, words, session.see(document.text.encode()))


def _run_special_verb(session: CcsContext, verb: str, words: Sequence[str]) -> int:
    """Run a verb that is in neither VERBS nor LISTINGS."""
    usage = OTHER_VERBS[verb].split(" ")[0]
    least, most = int(usage.isalpha()), int(usage != "" and not usage.startswith("[--"))
    if not least <= len(words) <= most:
        raise ccs_edits.make_bad_value_error(f"--{verb} takes {OTHER_VERBS[verb] or 'no arguments'}")
    first = words[0] if words else None
    match verb:
        case "addnode":
            nodeid, votes = session.options.get("--nodeid"), session.options.get("--votes")
            return _edit_and_activate(
                session,
                lambda document: ccs_edits.add_cluster_node(document, words, nodeid=nodeid, votes=votes),
            )
        case "incversion":
            return _edit_and_activate(session, lambda document: document)
        case "setversion":
            version = ccs_edits.parse_version_argument(words[0])
            return _edit_and_activate(session, lambda document: document, version=version)
        case "createcluster":
            return _create_cluster(session, words[0])
        case "setconf":
            return _activate(session)
        case "sync":
            return _sync_config_to_nodes(session)
        case "start" | "stop":
            return _start_or_stop_node(session, verb)
        case _:
            return _run_query_verb(session, verb, first)


def _run_query_verb(session: CcsContext, verb: str, word: str | None) -> int:
    """Run a read-only verb."""
    match verb:
        case "getversion":
            lines = [session.read().root.get("config_version") or ""]
        case "checkconf":
            lines = list(_compare_with_active(session))
        case "getconf":
            document = session.read()
            if _should_show_secrets(session):
                lines = [document.text.rstrip("\n")]
            else:
                lines = [render_canonical_xml(redact_document(document)).rstrip("\n")]
        case "getschema":
            lines = [render_schema(session.see(b"").parameters).rstrip("\n")]
        case "lsfenceopts" | "lsresourceopts" if "--json" in session.options:
            lines = [render_agents_json(word, session.environ, is_fencing=verb == "lsfenceopts")]
        case "lsfenceopts":
            lines = list(list_fence_agents(word, session.environ))
        case _:
            lines = list(list_resource_agents(word))
    session.out.writelines(f"{line}\n" for line in lines)
    return 0


def _edit_and_activate(
    session: CcsContext, change: Callable[[Document], Document], verb: str = "", version: int | None = None
) -> int:
    """Edit the configuration and activate it, unless a separate file was given. Concurrent edits wait.

    The result has the config_version `version`, by default the next one.
    """
    with conf_file.lock_for_edit(session.path):
        if not session.file:
            _check_quorate(session)
        document = session.read(read_editable_conf)
        edited = set_config_version(change(document), version or compute_next_version(document))
        text = edited.text
        permission_note = conf_file.restrict_permissions(session.path, document.text)
        session.err.write(f"{PROGRAM}: {permission_note}\n" if permission_note else "")
        if "-i" not in session.options and "--ignore" not in session.options:
            _validate_edit(session, document, edited, verb)
        conf_file.replace_file(session.path, text.encode())
        _report_dropped_attributes(session, document, edited, verb)
        if session.file:
            is_complete = verb.startswith(("set", "rm"))  # an addition is often one step of several
            session.err.writelines(
                list_edit_warnings(session.path, document, text, session.see, all_codes=is_complete)
            )
        return 0 if session.file else _activate(session)


def _report_dropped_attributes(session: CcsContext, before: Document, edited: Document, verb: str) -> None:
    """Print the attributes that a verb has dropped by replacing an element."""
    path = VERBS[verb].replaces if verb else ()
    if path and (removed := list_removed_attributes(before, edited, path)):
        listed = replace_unprintable(" ".join(removed))
        session.err.write(f"{PROGRAM}: --{verb} replaces all attributes of <{path[-1]}>; removed: {listed}\n")


def _check_quorate(session: CcsContext) -> None:
    if not extract_status(session.ask(GetStatus())).quorate:
        text = "the cluster has no quorum, so nothing was changed; start more nodes"
        raise ConfError(text, code="edit-refused")


def _validate_edit(session: CcsContext, before: Document, edited: Document, verb: str) -> None:
    """Refuse an edit that introduces a validation error."""
    earlier = load_document(session.path, before).findings
    loaded = load_document(session.path, edited)
    found, _ = split_new_findings(loaded.findings, earlier)
    new = [render_finding(session.path, finding) for finding in found if finding.level is not Level.WARNING]
    if new:
        session.err.writelines(f"{line}\n" for line in new)
        if verb in ("addalt", "rmalt") and any(finding.code == "I44" for finding in loaded.findings):
            session.err.write(f"{PROGRAM}: name all nodes in one command: --{verb} {VERBS[verb].synopsis}\n")
        raise ConfError("nothing was changed; fix the errors, or use -i to ignore them", code="edit-refused")
    if not session.file and loaded.cluster is not None:
        hint = f"run: cp {session.path} FILE; then repeat this command with the option: -f FILE"
        refused = list_edit_refusals(before.text, edited.text, loaded.cluster, session.ask, save_hint=hint)
        if refused:
            session.err.writelines(f"{line}\n" for line in refused)
            raise ConfError("nothing was changed; follow the instructions above", code="edit-refused")


def _create_cluster(session: CcsContext, name: str) -> int:
    text = ccs_edits.render_empty_cluster(name)
    if "-i" in session.options or "--ignore" in session.options:
        conf_file.replace_file(session.path, text.encode())
    else:
        conf_file.create_file(session.path, text.encode())
    return 0


def _activate(session: CcsContext) -> int:
    """Activate the file on all nodes."""
    if update_cluster_config(
        session.path, session.ask, session.see, session.out, session.err, paths=session.paths, verbose=False
    ):
        return 0
    session.err.write(
        f"{PROGRAM}: {session.path} is not active; fix the problem above, then run: ccs --sync --activate\n"
    )
    return 1


def _sync_config_to_nodes(session: CcsContext) -> int:
    """Activate the file on all nodes. If it has the active version number, --activate increments that.

    An older file is left alone, since it lacks what others have changed.
    """
    if "--activate" not in session.options:
        return _activate(session)
    with conf_file.lock_for_edit(session.path):
        document = parse(session.path, conf_file.read_file(session.path, BYTES_MAX))
        version = read_config_version(document.root.get("config_version") or "")
        if version == extract_status(session.ask(GetStatus())).config_version:
            if document.text.encode() == read_running_conf(session.ask, session.paths):
                session.out.write(f"Version {version} is already active on all nodes\n")
                return 0
            conf_file.replace_file(session.path, increment_config_version(document).text.encode())
        return _activate(session)


def _compare_with_active(session: CcsContext) -> Iterator[str]:
    if session.file:
        raise ccs_edits.make_bad_value_error("--checkconf applies to the running cluster; omit -f")
    version = session.read(read_editable_conf).root.get("config_version")  # says what differs
    session.err.write(
        f"{PROGRAM}: compared this node's {session.path} with the active version {version}; to check "
        "another node's file, run this command there\n"
    )
    yield "All nodes in sync."


def _start_or_stop_node(session: CcsContext, verb: str) -> int:
    """Start or stop this node."""
    options, boot = {"start": ((), "enable"), "stop": (("--no-check",), "disable")}[verb]
    if session.file:
        raise ccs_edits.make_bad_value_error(f"--{verb} applies to this node; omit -f")
    if f"--no{boot}" not in session.options:
        session.err.write(
            f"{PROGRAM}: startup at boot is unchanged; to change it: systemctl {boot} standfastd\n"
        )
        session.err.flush()
    return dispatch_command(f"standfast node {verb}", options, session.out, session.err)


def _should_show_secrets(session: CcsContext) -> bool:
    if "--show-secrets" not in session.options:
        return False
    if os.geteuid() != 0:
        raise ccs_edits.make_bad_value_error("--show-secrets is for root only")
    return True
