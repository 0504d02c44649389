"""standfast config check: validates a cluster.conf and prints the location and remedy of each problem."""

from collections.abc import Iterator

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.checks.findings import render_finding
from standfast.conf.checks.remedies import REMEDIES
from standfast.conf.load import LoadedConfig
from standfast.messages.configured_overrides import list_new_overrides
from standfast.operations.config.archive import read_file_or_local_conf
from standfast.text import replace_unprintable
from standfast.this_machine.facts import load_with_machine_facts
from standfast.this_machine.node_settings import find_node_name
from standfast.this_machine.required_programs import check_configured_programs
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "standfast config check"
WARNINGS, ERRORS = 1, 2


class FindingJsonRow(Struct, frozen=True):
    """A finding as JSON; `level` is F (fatal), E (error) or W (warning)."""

    level: str
    line: int
    column: int
    code: str
    text: str
    cure: str


@Command(
    PROGRAM,
    Argument("[<file>]", "The file to validate (default: this node's cluster.conf)"),
    JSON,
    Option(
        "--programs",
        "Also check that the commands and scripts of services and health checks exist on this machine",
    ),
    exit_status="0 if the file is valid, 1 for warnings, 2 for errors or a missing file, 3 for a usage error.",
    extra_argument_hint="check one file at a time",
    getopt=True,
    inherits=False,
    usage_status=3,
)
def main(args: Invocation) -> int:
    """Validate the file and print the findings."""
    name = paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf if args.file is None else args.file
    try:
        data = read_file_or_local_conf(args.file, args.environ)
    except OSError as error:
        args.err.write(
            f"{name}: {error.strerror or error}; specify a readable file\nUnable to get the configuration\n"
        )
        return ERRORS
    loaded = load_with_machine_facts(name, data, args.environ)
    if args.programs and loaded.document and loaded.cluster:
        missing = tuple(
            check_configured_programs(loaded.document, loaded.cluster, find_node_name(args.environ))
        )
        lines = (render_finding(name, finding) for finding in missing)
        loaded = replace(loaded, findings=(*loaded.findings, *missing), lines=(*loaded.lines, *lines))
    if args.json:
        args.out.write(json.encode(build_finding_rows(loaded)).decode() + "\n")
    else:
        args.out.write(render_findings_and_verdict(loaded))
    # An override is a choice, not a finding, so it changes neither the output nor the exit status.
    for override in list_new_overrides(None, loaded.cluster):
        args.err.write(f"{name}: note: {replace_unprintable(override.text)}\n")
    return choose_exit_status(loaded)


def build_finding_rows(loaded: LoadedConfig) -> tuple[FindingJsonRow, ...]:
    """Return the findings with their remedies, for JSON output."""
    return tuple(
        FindingJsonRow(
            finding.level,
            finding.spot.line,
            finding.spot.column,
            finding.code,
            finding.text,
            REMEDIES[finding.code],
        )
        for finding in loaded.findings
    )


def render_findings_and_verdict(loaded: LoadedConfig) -> str:
    """Return one line per finding and the verdict. A remedy follows the first finding of each code."""
    verdict = "Configuration fails to validate" if loaded.cluster is None else "Configuration validates"
    return "".join(f"{line}\n" for line in (*_render_findings(loaded), verdict))


def choose_exit_status(loaded: LoadedConfig) -> int:
    """Return 0 where nothing was found, 1 for warnings, 2 for a file that cannot be used."""
    if loaded.cluster is None:
        return ERRORS
    return WARNINGS if loaded.findings else 0


def _render_findings(loaded: LoadedConfig) -> Iterator[str]:
    told: set[str] = set()
    for line, finding in zip(loaded.lines, loaded.findings, strict=True):
        yield line
        if finding.code not in told:
            yield f"    {REMEDIES[finding.code]}"
        told.add(finding.code)
