"""Real Pacemaker clusters are taken over and handed back under a writing client, without restarting anything."""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.corosync.administered import BMC_PASSWORD, run_json, run_refused
from tests.corosync.booted import BootedMachine
from tests.machines.pacemaker_cluster import (
    ADDRESS,
    PSQL,
    PacemakerCluster,
    open_pacemaker_cluster,
    run_script,
)
from tests.support.waiting import eventually

from standfast.operations.takeover.session import REVERT_STAGES, TAKEOVER_STAGES

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

LIMIT_S = 900
JOURNAL = "/var/lib/standfast/takeover/journal.json"
PUT = f"curl -fsS -m 60 -X PUT -d $n http://{ADDRESS}/$n"
INSERT = f'timeout 60 {PSQL} -h {ADDRESS} -c "insert into t values ($n)"'
CLIENT = "n={first}; while [ ! -e stop ]; do if {write}; then echo $n; else echo failed; fi; n=$((n+1)); sleep 0.2; done"
ADD_DLM = """
pcs resource create dlm ocf:pacemaker:controld --disabled clone
pcs property set no-quorum-policy=freeze
crm_resource --wait
"""
SBD_UNIT = "[Service]\nExecStart=/bin/true\n[Install]\nRequiredBy=corosync.service\n"


class Site:
    """A cluster and its client, which remembers every acknowledged write."""

    def __init__(self, cluster: PacemakerCluster, scenario: str) -> None:
        self.cluster, self.machines, self.scenario = cluster, cluster.machines, scenario
        self.write = INSERT if scenario == "postgresql" else PUT
        self.written: list[int] = []
        self._outside = ("nsenter", "--target", str(cluster.machines[0].switch), "--net", "sh", "-c")

    def find_holder(self) -> BootedMachine:
        (holder,) = (m for m in self.machines if m.is_on and ADDRESS in m.must("ip", "-o", "address"))
        return holder

    def list_processes(self) -> list[str]:
        """Return the servers' PIDs, the presence of the virtual IP and the mount's ID, for each machine."""
        script = (
            "set +e; pgrep -P 1 -x 'nginx|postgres'; "
            f"ip -o address | grep -c {ADDRESS}; grep /srv/www /proc/1/mountinfo; true"
        )
        return self.cluster.run_everywhere(script)

    def can_write(self) -> bool:
        return (
            subprocess.run(
                (*self._outside, f"n=0; {self.write}"), check=False, capture_output=True
            ).returncode
            == 0
        )

    @contextmanager
    def expect_no_interruption(self) -> Iterator[None]:
        """Require that every request succeeds during the block, and that the same processes run after it."""
        directory, before = self.cluster.directory, self.list_processes()
        assert any(len(one.split()) > 1 for one in before), before
        (directory / "stop").unlink(missing_ok=True)
        script = CLIENT.format(first=len(self.written) + 1, write=self.write)
        with subprocess.Popen(
            (*self._outside, script), cwd=directory, stdout=subprocess.PIPE, text=True
        ) as client:
            try:
                yield
            finally:
                (directory / "stop").touch()
                answers = client.communicate()[0].split()
        print(f"{len(answers)} requests, {answers.count('failed')} failed")
        assert answers
        assert "failed" not in answers
        assert self.list_processes() == before
        self.written += map(int, answers)

    def verify_data(self) -> None:
        if self.scenario == "postgresql":
            stored = run_script(self.find_holder(), f"{PSQL} -h {ADDRESS} -c 'select id from t'")
        else:
            stored = "\n".join(self.cluster.run_everywhere("ls /srv/www"))
        assert set(self.written) <= set(map(int, stored.split()))

    def migrate(self, option: str, machine: BootedMachine | None = None) -> str:
        words = f"standfast cluster import pacemaker {option} --yes 2>&1"
        output = (machine or self.machines[0]).must("sh", "-c", words, timeout_s=LIMIT_S)
        print(output)
        assert BMC_PASSWORD not in output
        return output

    def kill_in_stage(self, option: str, stage: str) -> None:
        """Run the command, and kill it when the local node has begun the stage. The node's own step goes on."""
        first = self.machines[0]
        script = f"echo $$; exec standfast cluster import pacemaker {option} --yes 2>&1"
        with subprocess.Popen(
            (*first.within, "sh", "-c", script), stdout=subprocess.PIPE, text=True
        ) as command:
            pid = command.stdout.readline().strip()

            def has_begun() -> bool:
                assert command.poll() is None, command.stdout.read()
                path = first.seen(JOURNAL)
                journal = json.loads(path.read_text()) if path.exists() else {}
                return (
                    journal.get("stage") == stage
                    and journal["serial"] > journal["base"] + 1
                    and journal != old
                )

            old = json.loads(first.seen(JOURNAL).read_text()) if first.seen(JOURNAL).exists() else {}
            eventually(has_begun, what=f"the stage {stage}", within_s=LIMIT_S)
            first.must("kill", "-KILL", pid)
        self.require_one_manager_at_most()

    def list_managers(self) -> set[str]:
        found = set()
        for machine in self.machines:
            mode = machine.run(
                "crm_attribute", "--name=maintenance-mode", "--query", "--quiet", "--default=false"
            )
            if mode.returncode == 0 and mode.stdout.strip() != "true":
                found.add("pacemaker")
            status = machine.run("standfast", "status", "--json").stdout
            if status.startswith("{") and json.loads(status).get("maintenance", True) is None:
                found.add("standfast")
        return found

    def require_one_manager_at_most(self) -> None:
        assert len(self.list_managers()) <= 1

    def verify_standfast(self) -> None:
        assert run_json(self.machines[0], "wait")["healthy"]
        assert self.list_managers() == {"standfast"}
        assert set(self.cluster.run_everywhere("systemctl is-enabled pacemaker || true")) == {"masked"}

    def verify_pacemaker(self) -> None:
        self.cluster.wait_for_pacemaker()
        status = run_script(self.machines[0], "pcs status")
        assert not re.search("unmanaged|Failed|FAILED|Stopped", status), status
        assert self.list_managers() == {"pacemaker"}
        units = "systemctl is-enabled pacemaker corosync standfastd || true"
        assert set(self.cluster.run_everywhere(units)) == {"enabled\nenabled\ndisabled"}

    def list_readable_secrets(self) -> set[str]:
        directories = "/etc/cluster /etc/corosync /var/lib/standfast /var/lib/pacemaker /run/standfast"
        script = f"runuser -u admin -- grep -rls {BMC_PASSWORD} {directories} || true"
        return set(filter(None, self.cluster.run_everywhere(script)))

    def read_scores(self, command: str) -> dict[str, int]:
        first = self.machines[0]
        return {
            one.name: int(first.run("sh", "-c", command.format(one.name)).stdout or -1)
            for one in self.machines
        }


@contextmanager
def open_site(scenario: str, directory: Path) -> Iterator[Site]:
    with open_pacemaker_cluster(scenario, directory) as cluster:
        site = Site(cluster, scenario)
        eventually(site.can_write, what="the client can write", within_s=LIMIT_S)
        if scenario == "postgresql":
            eventually(
                lambda: min(site.read_scores(PACEMAKER_SCORE).values()) > 1,
                what="all standbys have scores",
                within_s=LIMIT_S,
            )
            cluster.wait_for_pacemaker()
        yield site


PACEMAKER_SCORE = "crm_attribute --name master-pg --node {} --lifetime forever --query --quiet"
STANDFAST_SCORE = "standfast node attribute get master-pg --node {}"


@pytest.fixture(scope="module")
def web(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """One cluster for several tests, each of which leaves it to Pacemaker again."""
    with open_site("web", tmp_path_factory.mktemp("web")) as site:
        yield site


def lose_and_restore_holder(site: Site) -> None:
    lost = site.find_holder()
    lost.close()
    eventually(site.can_write, what="the client can write again", within_s=LIMIT_S)
    holder = site.find_holder()
    assert [one["victim"] for one in run_json(holder, "fence history") if one["how"] == "agent"] == [
        lost.name
    ]
    if site.scenario == "postgresql":  # the agent rejects a former primary's data
        run_script(holder, f"clusvcadm -d copy:pg-clone@{lost.name}")
    site.cluster.power_on(lost)
    eventually(
        lambda: lost.run("clustat", "-Q").returncode == 0, what=f"{lost.name} has rejoined", within_s=LIMIT_S
    )
    assert lost.unit("pacemaker", "ActiveState") == "inactive"
    if site.scenario == "postgresql":
        site.cluster.copy_database(lost, holder.name)
        run_script(holder, f"clusvcadm -e copy:pg-clone@{lost.name}")
        eventually(
            lambda: min(site.read_scores(STANDFAST_SCORE).values()) > 1,
            what="all standbys have scores",
            within_s=LIMIT_S,
        )
    eventually(
        lambda: holder.run("standfast", "wait", timeout_s=400).returncode == 0,
        what="the cluster is healthy",
        within_s=LIMIT_S,
    )


def take_over_lose_a_node_and_revert(site: Site) -> None:
    drop_ins = "ls /run/systemd/system/nginx.service.d"
    with site.expect_no_interruption():
        site.migrate("--takeover")
        site.verify_standfast()
    assert not site.list_readable_secrets()
    if site.scenario == "web":
        assert run_script(site.find_holder(), drop_ins) == "standfast.conf"
    lose_and_restore_holder(site)
    with site.expect_no_interruption():
        site.migrate("--revert", site.machines[-1])
        site.verify_pacemaker()
    site.verify_data()
    assert not site.list_readable_secrets()
    if site.scenario == "web":
        assert run_script(site.find_holder(), drop_ins) == "50-pacemaker.conf"


def test_postgresql_with_paf(tmp_path: Path) -> None:
    with open_site("postgresql", tmp_path) as site:
        take_over_lose_a_node_and_revert(site)
        scores = site.read_scores(PACEMAKER_SCORE)
        assert max(scores, key=scores.get) == site.find_holder().name != "vapp1"


def test_clone_with_ping(tmp_path: Path) -> None:
    with open_site("ping", tmp_path) as site:
        take_over_lose_a_node_and_revert(site)


def test_dlm_and_sbd_get_a_procedure_that_works(tmp_path: Path) -> None:
    """Neither daemon runs on these machines: the DLM resource is disabled, and sbd's unit is a stand-in."""
    with open_site("web", tmp_path) as site:
        first, everywhere = site.machines[0], site.cluster.run_everywhere
        run_script(first, ADD_DLM)
        assert "nothing was changed: DLM" in run_refused(first, "cluster import pacemaker --takeover --yes")
        run_script(first, "pcs resource delete dlm --force; pcs property set no-quorum-policy=")
        site.machines[1].write("/etc/systemd/system/sbd.service", SBD_UNIT)
        site.machines[1].must("systemctl", "enable", "sbd")
        site.verify_pacemaker()
        procedure = run_refused(first, "cluster import pacemaker --takeover --yes")
        assert "nothing was changed: sbd" in procedure
        site.verify_pacemaker()

        def quote(command: str) -> str:
            assert command in procedure
            return command

        first.run(
            "sh", "-c", quote("standfast cluster import pacemaker -o /root/cluster.conf"), timeout_s=LIMIT_S
        )
        run_script(first, quote("standfast config check /root/cluster.conf"))
        run_script(first, quote("standfast cluster keygen"))
        for path in ("/etc/cluster/authkey", "/root/cluster.conf"):
            site.machines[1].write(quote(path), first.seen(path).read_bytes(), 0o600)
        everywhere("systemctl stop pacemaker")  # pcs cluster stop needs pcsd
        everywhere("systemctl stop corosync")
        site.machines[1].must("sh", "-c", quote("systemctl disable sbd"))
        everywhere(re.search("On every node: (.*)", procedure)[1])
        run_script(first, quote("standfast cluster maintenance off --yes --wait"))
        site.verify_standfast()
        assert site.can_write()


def test_web_site(web: Site) -> None:
    take_over_lose_a_node_and_revert(web)


def test_web_site_resumes_after_a_kill_in_every_stage(web: Site) -> None:
    with web.expect_no_interruption():
        for stage in TAKEOVER_STAGES:
            web.kill_in_stage("--takeover", stage)
        web.migrate("--takeover", web.machines[1])
        web.verify_standfast()
        for stage in REVERT_STAGES:
            web.kill_in_stage("--revert", stage)
        web.migrate("--revert", web.machines[1])
        web.verify_pacemaker()


def test_web_site_is_left_unchanged_if_unfit(web: Site) -> None:
    first, second = web.machines
    holder = web.find_holder().name
    state = "cat /var/lib/standfast/takeover/* /etc/cluster/* /etc/corosync/corosync.conf 2>&1 | md5sum"
    before = web.cluster.run_everywhere(state)
    assert "Dry run" in web.migrate("--takeover --dry-run")
    assert "confirm with --yes" in run_refused(first, "cluster import pacemaker --takeover")
    update = "pcs stonith update bmc-vapp2 --force"
    for change, message, undo in (
        (
            f"{update} pcmk_monitor_action=metadata ipport=624 power_timeout=2",
            'fence device "bmc-vapp2" cannot fence vapp2',
            f"{update} pcmk_monitor_action= ipport= power_timeout=",
        ),
        (f"crm_resource --fail -r web -N {holder}", f"of web has failed on {holder}", "pcs resource cleanup"),
    ):
        run_script(first, f"{change}; crm_resource --wait")
        error = run_refused(first, "cluster import pacemaker --takeover --yes")
        assert message in error
        assert BMC_PASSWORD not in error
        run_script(first, f"{undo}; crm_resource --wait")
    second.must("systemctl", "stop", "pacemaker", timeout_s=LIMIT_S)
    assert "vapp2 is offline" in run_refused(first, "cluster import pacemaker --takeover --yes")
    second.must("systemctl", "start", "pacemaker")
    web.verify_pacemaker()
    assert web.cluster.run_everywhere(state) == before


def test_web_site_with_reboots_during_the_takeover(web: Site) -> None:
    active = web.find_holder()
    (passive,) = set(web.machines) - {active}
    with web.expect_no_interruption():
        for stage in ("stop-pacemaker", "stop-corosync", "install-standfast"):
            web.kill_in_stage("--takeover", stage)
            passive.close()
            web.cluster.power_on(passive)
            assert not web.list_managers()
    web.kill_in_stage("--takeover", "start-standfast")
    active.close()
    web.cluster.power_on(active)
    assert f"service:site on {active.name} was not found" in run_refused(
        active, "cluster import pacemaker --takeover --yes"
    )
    assert not web.list_managers()
    web.migrate("--revert")
    web.verify_pacemaker()
    assert web.can_write()


def test_web_site_with_reboots_before_either_manager_resumes(web: Site) -> None:
    web.kill_in_stage("--takeover", "install-standfast")
    active = web.find_holder()
    active.close()
    web.cluster.power_on(active)
    assert "maintenance off --force" in run_refused(active, "cluster import pacemaker --takeover --yes")
    run_script(active, "standfast cluster maintenance off --force --yes --wait")
    web.migrate("--takeover")
    web.verify_standfast()
    active = web.find_holder()
    web.kill_in_stage("--revert", "remove-standfast")
    active.close()
    web.cluster.power_on(active)
    assert not web.list_managers()
    web.migrate("--revert")
    web.verify_pacemaker()
    assert web.find_holder()
    assert web.can_write()


@pytest.mark.parametrize("lifetime", ["", "--lifetime=PT2H"], ids=["permanent", "expiring"])
def test_web_site_with_constraints_left_by_manual_moves(web: Site, lifetime: str) -> None:
    first, former = web.machines[0], web.find_holder()
    (chosen,) = set(web.machines) - {former}
    run_script(first, "pcs resource defaults update resource-stickiness=1")
    run_script(first, f"crm_resource --move -r site -N {chosen.name} {lifetime}; crm_resource --wait")
    run_script(first, f"crm_resource --ban -r site -N {former.name} {lifetime}; crm_resource --wait")
    with web.expect_no_interruption():
        output = web.migrate("--takeover")
        assert re.search("warning: .*cli-prefer-site.*manual move", output)
        assert re.search(f"warning: .*cli-ban-site-on-{former.name}.*manual move", output)
        web.verify_standfast()
    moved = first.run("clusvcadm", "-r", "site", "-m", former.name, timeout_s=LIMIT_S)
    assert web.find_holder() is (former if lifetime else chosen), moved
    with web.expect_no_interruption():
        web.migrate("--revert")
        web.verify_pacemaker()
    run_script(first, "crm_resource --clear -r site; pcs resource defaults update resource-stickiness=")
    web.verify_pacemaker()


def test_web_site_returns_to_a_preferred_node_only_when_told(web: Site) -> None:
    first, home = web.machines[0], web.find_holder()
    (other,) = set(web.machines) - {home}
    run_script(first, f"pcs constraint location add home site {home.name} 100")
    web.migrate("--takeover")
    run_script(first, f"clusvcadm -r site -m {other.name}")
    with web.expect_no_interruption():
        assert "cli-prefer-site" in web.migrate("--revert")
        web.verify_pacemaker()
    run_script(first, "crm_resource --clear --resource site; crm_resource --wait; pcs constraint remove home")
    assert web.find_holder() is home


@pytest.mark.parametrize("stage", TAKEOVER_STAGES)
def test_web_site_reverts_a_partial_takeover(web: Site, stage: str) -> None:
    with web.expect_no_interruption():
        web.kill_in_stage("--takeover", stage)
        web.migrate("--revert")
        web.verify_pacemaker()
