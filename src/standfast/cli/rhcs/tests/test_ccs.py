"""What the sessions of tests/golden/ccs_tool do not show of ccs: agents, the schema, and two people at once."""

import io
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from msgspec import json

from standfast.cli.rhcs import ccs
from standfast.cli.tests.config_daemon import ConfigDaemon
from standfast.conf.load import load
from standfast.conf.syntax.parse import validate_against_schema
from standfast.resources.agent import AgentMetadata, Parameter
from standfast.this_machine.facts import collect_machine_facts
from standfast.wire.paths import VERSION_SUFFIX, paths_under

FOUNDING = Path(__file__).resolve().parents[5] / "tests/golden/conf/E2.xml"


@pytest.fixture
def prefix(tmp_path: Path) -> Path:
    conf = tmp_path / "etc/cluster/cluster.conf"
    conf.parent.mkdir(parents=True)
    conf.write_bytes(FOUNDING.read_bytes())
    return tmp_path


def run(prefix: Path, *argv: str, daemon: ConfigDaemon | None = None, path: str = "") -> tuple[int, str, str]:
    cluster = load("c", FOUNDING.read_bytes()).cluster
    assert cluster is not None
    out, err = io.StringIO(), io.StringIO()
    environ = {"STANDFAST_PREFIX": str(prefix), "PATH": path}
    ask = daemon or ConfigDaemon(cluster)
    status = ccs.main(argv, ask, partial(collect_machine_facts, environ), out, err, environ=environ)
    return status, out.getvalue(), err.getvalue()


def test_edits_of_many_people_at_once_are_all_made(prefix: Path) -> None:
    cluster = load("c", FOUNDING.read_bytes()).cluster
    assert cluster is not None
    daemon = ConfigDaemon(cluster)
    with ThreadPoolExecutor(4) as pool:
        done = list(pool.map(lambda one: run(prefix, "--addservice", f"s{one}", daemon=daemon), range(4)))
    assert [status for status, _, _ in done] == [0] * 4, done
    assert {one.name for one in daemon.running.rm.services} == {f"service:s{number}" for number in range(4)}
    assert daemon.running.config_version == 4 + 4


def test_schema_is_one_that_fits_the_founding_file(prefix: Path) -> None:
    status, schema, _ = run(prefix, "--getschema")
    assert (status, validate_against_schema(FOUNDING.read_bytes(), schema)) == (0, ())
    wrong = FOUNDING.read_bytes().replace(b"two_node", b"twonode")
    assert len(validate_against_schema(wrong, schema)) == 1


def test_agents_and_their_arguments_are_listed(prefix: Path, tmp_path: Path) -> None:
    agent = tmp_path / "fence_home"
    agent.write_text(
        '#!/bin/sh\necho \'<resource-agent name="fence_home"><shortdesc>A plug</shortdesc><parameters>'
        '<parameter name="ip" required="1"/><parameter name="wait"><content default="5"/></parameter>'
        "</parameters></resource-agent>'\n",
        encoding="utf-8",
    )
    agent.chmod(0o755)
    assert "fence_home\n" in run(prefix, "--lsfenceopts", path=str(tmp_path))[1]
    assert run(prefix, "--lsfenceopts", "fence_home", path=str(tmp_path))[1] == (
        "fence_home - A plug\n  Required Options:\n    ip\n  Optional Options:\n    wait (default 5)\n"
    )
    assert run(prefix, "--lsfenceopts", "fence_hom", path=str(tmp_path))[::2] == (
        1,
        'ccs: fence_hom is not installed here; did you mean "fence_home"?\n',
    )
    assert run(prefix, "--lsfenceopts", "fence_nosuch", path=str(tmp_path))[2].endswith(
        "list the agents with: ccs --lsfenceopts\n"
    )
    assert "ip - A virtual IP address" in run(prefix, "--lsresourceopts")[1]
    assert "    address\n" in run(prefix, "--lsserviceopts", "ip")[1]
    assert run(prefix, "--lsresourceopts", "ipp")[0] == 1


@pytest.mark.system
def test_programs_learn_all_that_agents_say(prefix: Path, tmp_path: Path) -> None:
    agent = tmp_path / "fence_home"
    agent.write_text(
        '#!/bin/sh\necho \'<resource-agent name="fence_home" shortdesc="A plug"><parameters>'
        '<parameter name="ip" obsoletes="ipaddr"><shortdesc>Where</shortdesc></parameter><parameter name="way">'
        '<content type="select"><option value="on"/><option value="off"/></content></parameter>'
        "</parameters></resource-agent>'\n",
        encoding="utf-8",
    )
    agent.chmod(0o755)
    status, out, _ = run(prefix, "--json", "--lsfenceopts", "fence_home", path=str(tmp_path))
    said = json.decode(out, type=AgentMetadata)
    assert (status, said.shortdesc) == (0, "A plug")
    assert said.parameters == (
        Parameter(name="ip", obsoletes="ipaddr", shortdesc="Where"),
        Parameter(name="way", content="select", choices=("on", "off")),
    )
    assert "fence_home" in json.decode(run(prefix, "--json", "--lsfenceopts", path=str(tmp_path))[1])
    out = run(prefix, "--json", "--lsresourceopts", "ocf.heartbeat.Dummy")[1]
    assert json.decode(out, type=AgentMetadata).parameters[1].shortdesc == "State file"
    assert {"ip", "ocf.heartbeat.Dummy"} <= set(json.decode(run(prefix, "--json", "--lsresourceopts")[1]))


def test_file_that_exists_is_replaced_only_when_told(prefix: Path) -> None:
    conf = prefix / "etc/cluster/cluster.conf"
    assert run(prefix, "-f", str(conf), "--createcluster", "new")[0] == 1
    assert run(prefix, "-i", "-f", str(conf), "--createcluster", "new")[0] == 0
    assert 'name="new"' in conf.read_text(encoding="utf-8")


def test_device_that_takes_the_storage_away_gives_it_back_unless_told_not_to(prefix: Path) -> None:
    conf = prefix / "etc/cluster/cluster.conf"
    call = ("-f", str(conf))
    assert run(prefix, *call, "--addfencedev", "san", "agent=fence_brocade", "ipaddr=san1")[0] == 0
    for node, more in (("vapp1", ()), ("vapp2", ("--nounfence",))):
        add = ("--addfenceinst", "san", node, "single", f"port={node[-1]}", "action=off")
        assert run(prefix, *call, *add, *more)[0] == 0
    assert run(prefix, *call, "--addfenceinst", "san", "vapp1", "single", "port=3")[0] == 0
    text = conf.read_text(encoding="utf-8")
    assert text.count("<unfence>") == 1
    assert text.count('<device name="san" port="1" action="on"/>') == 1


def test_agent_itself_says_whether_it_takes_the_storage_away(prefix: Path, tmp_path: Path) -> None:
    for name, automatic in (("fence_home", "1"), ("fence_brocade", "0")):
        agent = tmp_path / name
        agent.write_text(
            f'#!/bin/sh\necho \'<resource-agent name="{name}"><parameters/><actions>'
            f'<action name="off"/><action name="on" automatic="{automatic}"/></actions></resource-agent>\'\n'
        )
        agent.chmod(0o755)
        conf = ("-f", str(prefix / "etc/cluster/cluster.conf"))
        path = f"{tmp_path}:/usr/bin:/bin"
        assert run(prefix, *conf, "--addfencedev", name, f"agent={name}", path=path)[0] == 0
        assert run(prefix, *conf, "--addfenceinst", name, "vapp1", "single", "port=7", path=path)[0] == 0
    text = (prefix / "etc/cluster/cluster.conf").read_text(encoding="utf-8")
    assert ('name="fence_home" port="7" action="on"' in text, text.count("<unfence>")) == (True, 1)


def test_help_names_every_verb(prefix: Path) -> None:
    status, said, _ = run(prefix, "--help")
    assert (status, "--addfenceinst DEVICE NODE METHOD" in said, "--lsnodes" in said) == (0, True, True)


def test_active_version_is_shown_and_an_edited_file_is_not_overwritten(prefix: Path) -> None:
    conf = prefix / "etc/cluster/cluster.conf"
    kept = Path(paths_under(str(prefix)).versions) / f"4{VERSION_SUFFIX}"
    kept.parent.mkdir(parents=True)
    kept.write_bytes(FOUNDING.read_bytes())
    edited = conf.read_text(encoding="utf-8").replace('name="vapp2"', 'name="vapp9"')
    conf.write_text(edited, encoding="utf-8")
    assert run(prefix, "--lsnodes")[1] == "vapp1: votes=1, nodeid=1\nvapp2: votes=1, nodeid=2\n"
    status, _, err = run(prefix, "--addservice", "s")
    assert (
        status,
        "active configuration (version 4); activate it with: standfast config apply --auto-version " in err,
    ) == (
        1,
        True,
    )
    assert conf.read_text(encoding="utf-8") == edited


def test_sync_with_activate_raises_the_version_of_an_edited_file_and_not_that_of_an_older_one(
    prefix: Path,
) -> None:
    cluster = load("c", FOUNDING.read_bytes()).cluster
    assert cluster is not None
    daemon = ConfigDaemon(cluster)
    conf = prefix / "etc/cluster/cluster.conf"
    versions = Path(paths_under(str(prefix)).versions)
    versions.mkdir(parents=True)
    (versions / f"4{VERSION_SUFFIX}").write_bytes(FOUNDING.read_bytes())
    in_force = "Version 4 is already active on all nodes\n"
    assert run(prefix, "--sync", "--activate", daemon=daemon) == (0, in_force, "")
    edited = FOUNDING.read_text().replace("<resources/>", "<resources/><!-- mine -->")
    conf.write_text(edited)
    assert run(prefix, "--sync", daemon=daemon)[0] == 1
    assert run(prefix, "--sync", "--activate", daemon=daemon)[0] == 0
    assert conf.read_text() == edited.replace('config_version="4"', 'config_version="5"')
    assert daemon.running.config_version == 5
    (versions / f"5{VERSION_SUFFIX}").write_text(conf.read_text())
    conf.write_text(edited)
    assert run(prefix, "--sync", "--activate", daemon=daemon)[0] == 1
    assert conf.read_text() == edited


def test_start_and_stop_are_about_this_node(prefix: Path) -> None:
    conf = str(prefix / "etc/cluster/cluster.conf")
    told = "ccs: --start applies to this node; omit -f\n"
    assert run(prefix, "-f", conf, "--start") == (2, "", told)
    assert run(prefix, "-h", "other", "--stop")[0] == 2


def test_typo_in_a_file_is_reported_and_written(prefix: Path) -> None:
    conf = str(prefix / "etc/cluster/cluster.conf")
    status, out, err = run(prefix, "-f", conf, "--addservice", "s", "recovry=relocate")
    assert (status, out) == (0, "")
    assert err.endswith('warning: unknown attribute recovry ignored; did you mean "recovery"? [I60]\n')
    assert run(prefix, "-f", conf, "--addservice", "t") == (0, "", "")


def test_file_is_not_compared_with_the_cluster(prefix: Path) -> None:
    conf = str(prefix / "etc/cluster/cluster.conf")
    told = "ccs: --checkconf applies to the running cluster; omit -f\n"
    assert run(prefix, "-f", conf, "--checkconf") == (2, "", told)


def test_replacing_the_lock_managers_settings_keeps_it_enabled(prefix: Path) -> None:
    conf = prefix / "etc/cluster/cluster.conf"
    for setting in ("enabled=1", "log_debug=1"):
        assert run(prefix, "-f", str(conf), "--setdlm", setting)[0] == 0
    assert '<dlm enabled="1" log_debug="1"/>' in conf.read_text()
