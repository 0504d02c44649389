"""standfast forecast --file: its answers, byte for byte. REWRITE=1 renews the files."""

import io
import json
from pathlib import Path

import pytest
from tests.golden.transcript import difference, title_of, transcript

from standfast.command_line.dispatch import dispatch_command

pytestmark = pytest.mark.system

HERE = Path(__file__).parent
COMMANDS: dict[str, tuple[str, ...]] = {
    "all-nodes": (),
    "after-a-death": ("--online", "vapp2,vapp3", "--running", "web=vapp1,service:db=vapp3"),
    "a-better-node": ("--running", "web=vapp2,db=vapp1"),
    "nobody": ("--online", ""),
    "no-quorum": ("--online", "vapp3"),
    "unknown-node": ("--online", "vapp1,vapp9"),
    "unknown-service": ("--running", "ftp=vapp1"),
    "two-owners": ("--running", "web=vapp1", "--running", "web=vapp2"),
    "no-owner": ("--running", "web"),
}


def place(*argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return dispatch_command("standfast forecast --file", argv, out, err), out.getvalue(), err.getvalue()


@pytest.mark.parametrize("name", COMMANDS)
def test_answer_is_as_before(name: str) -> None:
    golden = HERE / f"{name}.txt"
    status, out, err = place(str(HERE / "example.xml"), *COMMANDS[name])
    command = ("standfast", "forecast", "--file", "example.xml", *COMMANDS[name])
    assert difference(golden, transcript(title_of(golden), command, out=out, err=err, status=status)) == ""


def test_json_has_the_verdicts_the_target_and_the_reasons() -> None:
    status, out, _ = place(str(HERE / "example.xml"), "--json", "--online", "vapp2,vapp3")
    web = json.loads(out)["services"]["service:web"]
    assert (status, sorted(web), web["target"]) == (
        0,
        ["because", "starts_by_itself", "target", "verdicts", "waits_for"],
        "vapp2",
    )
    assert web["verdicts"] == {"vapp1": "illegal", "vapp2": "best", "vapp3": "illegal"}
    assert web["because"]["vapp1"] == "the node is offline"


def test_nothing_is_placed_without_quorum() -> None:
    _, out, _ = place(str(HERE / "example.xml"), "--json", "--online", "vapp2")
    answer = json.loads(out)
    targets = {service["target"] for service in answer["services"].values()}
    assert (answer["quorate"], targets) == (False, {None})


def test_json_says_what_a_service_waits_for() -> None:
    _, out, _ = place(str(HERE / "example.xml"), "--json")
    services = json.loads(out)["services"]
    assert services["service:reports"]["waits_for"] == "service:db"
    _, out, _ = place(str(HERE / "example.xml"), "--json", "--running", "db=vapp1")
    assert json.loads(out)["services"]["service:reports"]["waits_for"] is None


def test_service_that_only_a_person_starts_is_reported_and_takes_no_place(tmp_path: Path) -> None:
    conf = tmp_path / "cluster.conf"
    text = (HERE / "example.xml").read_text()
    conf.write_text(text.replace('name="db"', 'name="db" autostart="0" exclusive="1"'))
    status, out, _ = place(str(conf), "--online", "vapp2,vapp3")
    assert (status, out.splitlines()[0]) == (
        0,
        'service:db: does not start automatically (autostart="0"); if started manually: on vapp3',
    )
    assert "service:mail: on vapp2\n" in out
    assert "service:db: on vapp3\n" in place(str(conf), "--running", "db=vapp3")[1]
    services = json.loads(place(str(conf), "--json")[1])["services"]
    assert [name for name, one in services.items() if not one["starts_by_itself"]] == ["service:db"]


def test_service_with_a_comma_in_its_name_is_found(tmp_path: Path) -> None:
    conf = tmp_path / "cluster.conf"
    text = (HERE / "example.xml").read_text()
    conf.write_text(text.replace('name="db"', 'name="a,b=c"').replace('"service:db"', '"service:a,b=c"'))
    for running in ("a,b=c=vapp3", "web=vapp1, service:a,b=c=vapp3"):
        status, out, err = place(str(conf), "--json", "--running", running)
        assert (status, err, json.loads(out)["services"]["service:a,b=c"]["target"]) == (0, "", "vapp3")


def test_file_that_cannot_be_used_is_refused_with_its_findings(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text("<cluster name='c' config_version='1'/>")
    invalid = place(str(file))
    file.write_text("<cluster")
    no_xml = place(str(file))
    missing = place(str(tmp_path / "nowhere"))
    assert (invalid[0], no_xml[0], missing[0]) == (3, 1, 255)
    assert [
        f"{file}:1:{column}: error: " in text for column, (_, _, text) in ((1, invalid), (8, no_xml))
    ] == [True, True]
    assert "No such file or directory" in missing[2]


@pytest.mark.parametrize(
    ("resource", "target", "reason"),
    [
        ('<ocf.heartbeat.galera name="x"/>', None, "needs the primary role"),
        ('<ocf.heartbeat.pgsql name="x" rep_mode="async"/>', None, "needs the primary role"),
        ('<process name="x" command="relative"/>', None, "absolute path"),
        ('<podman name="x"/>', None, 'no "image"'),
        ('<ocf.site.absent name="x"/>', "a", "no agent"),
    ],
)
def test_service_that_cannot_start_has_its_reason(
    tmp_path: Path, resource: str, target: str | None, reason: str
) -> None:
    if "heartbeat" in resource and not Path("/usr/lib/ocf/resource.d/heartbeat").is_dir():
        pytest.skip("resource-agents is not installed")
    file = tmp_path / "cluster.conf"
    file.write_text(
        '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
        f'<rm><service name="db">{resource}</service></rm></cluster>'
    )
    found = json.loads(place(str(file), "--json")[1])["services"]["service:db"]
    assert (found["target"], reason in found["obstacle"]) == (target, True)
    assert place(str(file))[1].startswith(f"service:db: {'on a' if target else 'nowhere'}; it cannot start")
