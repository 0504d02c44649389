"""A new cluster.conf on real daemons: active everywhere, on every disk, or nowhere; and disks that cannot take it."""

import random
import resource
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.wire.control.config import (
    Changes,
    GetChanges,
    Reconfigure,
    UpdateConfig,
    Updated,
    UpdateRejected,
)
from standfast.wire.control.protocol import Acknowledged, Answer, OperateService, ServiceOperationResult
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab

WEB = ServiceName("service:web")
ROOM = 20_000  # bytes; the daemon's log is a file, too, and has to fit


@contextmanager
def full_disk(node: Node) -> Iterator[None]:
    """Let the node's daemon write no file longer than ROOM, as on a full disk."""
    assert node.daemon is not None
    before = resource.prlimit(node.daemon.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(node.daemon.pid, resource.RLIMIT_FSIZE, (ROOM, before[1]))
    try:
        yield
    finally:
        resource.prlimit(node.daemon.pid, resource.RLIMIT_FSIZE, before)


@pytest.fixture(scope="module")
def shared():
    """A cluster for the updates that are refused."""
    with rig() as cluster:
        cluster.start(cluster.conf())
        yield cluster


def update(node: Node, document: str) -> Answer:
    """Propose a configuration."""
    return node.ask(UpdateConfig(document))


def rejection(cluster: Rig, document: str) -> UpdateRejected:
    """Propose a configuration that must be refused, and find that nothing has changed."""
    first = cluster.nodes[0]
    before = [node.conf.read_text() for node in cluster.nodes]
    answer = update(first, document)
    assert isinstance(answer, UpdateRejected)
    assert [node.conf.read_text() for node in cluster.nodes] == before
    return answer


def test_update_is_on_both_disks_with_the_old_file_beside_it_when_it_is_acknowledged() -> None:
    with rig() as cluster:
        old = cluster.conf()
        new = cluster.conf(cluster.service("web"), version=2)
        cluster.start(old)
        assert update(cluster.nodes[0], new) == Updated(old=1, new=2)
        eventually(lambda: all(node.conf.read_text() == new for node in cluster.nodes))
        assert all(Path(f"{node.conf}.old").read_text() == old for node in cluster.nodes)
        assert sorted(p.name for p in cluster.nodes[0].conf.parent.iterdir()) == [
            "cluster.conf",
            "cluster.conf.old",
        ]
        assert cluster.owner("web").runs("web")


def _changed(cluster: Rig, name: str) -> bool:
    """Whether the owner of a service has changed it while it ran."""
    lines = (line for node in cluster.nodes for line in node.history())
    return any((line.event, line.subject) == ("service.changed", f"service:{name}") for line in lines)


def test_only_the_changed_resource_of_a_running_service_is_restarted() -> None:
    with rig() as cluster:
        web, mail = cluster.service("web"), cluster.service("mail")
        both = web.replace("</service>", mail[mail.index("<script") :])
        cluster.start(cluster.conf(both))
        owner = cluster.owner("web")
        web_pid, mail_pid = owner.pid_of("web"), owner.pid_of("mail")
        changed = both.replace('<script name="mail"', '<script name="post"')
        assert isinstance(update(cluster.nodes[1], cluster.conf(changed, version=2)), Updated)
        eventually(lambda: _changed(cluster, "web"))
        assert owner.pid_of("mail") != mail_pid
        replaced = [line.event for line in owner.history() if line.event.startswith("parts.")]
        assert replaced == ["parts.stopping", "parts.started"]
        assert owner.pid_of("web") == web_pid

        # A resource that is added is started, and one that is removed is stopped; the other one goes on.
        assert isinstance(update(cluster.nodes[0], cluster.conf(web, version=3)), Updated)
        eventually(lambda: not owner.runs("mail"))
        assert isinstance(update(cluster.nodes[0], cluster.conf(both, version=4)), Updated)
        eventually(lambda: owner.runs("mail"))
        assert owner.pid_of("web") == web_pid


def test_policy_of_a_running_service_changes_without_a_call_of_its_agents() -> None:
    with rig() as cluster:
        web = cluster.service("web")
        cluster.start(cluster.conf(web))
        owner = cluster.owner("web")
        pid = owner.pid_of("web")
        relocating = web.replace("<service ", '<service recovery="relocate" ')
        assert isinstance(update(owner, cluster.conf(relocating, version=2)), Updated)
        assert [call for call in owner.calls("web") if call != "status"][-1] == "start"
        assert owner.pid_of("web") == pid


def test_service_with_a_change_that_cannot_be_started_is_recovered_and_the_other_one_continues() -> None:
    with rig() as cluster:
        web, mail = cluster.service("web"), cluster.service("mail")
        cluster.start(cluster.conf(web + mail))
        mail_pid = cluster.owner("mail").pid_of("mail")
        broken = web.replace("</service>", '<script name="none" file="/nonexistent"/></service>')
        assert isinstance(update(cluster.nodes[0], cluster.conf(broken + mail, version=2)), Updated)
        eventually(lambda: _state(cluster, "web") == "stopped")
        assert cluster.owner("mail").pid_of("mail") == mail_pid
        assert isinstance(update(cluster.nodes[0], cluster.conf(web + mail, version=3)), Updated)
        eventually(lambda: _state(cluster, "web") == "started")


def _state(cluster: Rig, name: str) -> str:
    found = cluster.nodes[0].service(name)
    return "" if found is None else found.state


def test_version_that_is_not_newer_is_refused(shared: Rig) -> None:
    answer = rejection(shared, shared.conf(version=1))
    assert (answer.reason, answer.current, answer.proposed) == ("not-newer", 1, 1)


def test_document_that_is_not_valid_is_refused_with_all_findings(shared: Rig) -> None:
    broken = shared.conf(version=2).replace('nodeid="2"', 'nodeid="1"')
    answer = rejection(shared, broken)
    assert (answer.reason, bool(answer.findings)) == ("invalid", True)
    assert rejection(shared, "<cluster").reason == "invalid"


def test_configuration_of_another_cluster_is_refused(shared: Rig) -> None:
    other = shared.conf(version=2).replace('name="rig"', 'name="village"')
    assert rejection(shared, other).reason == "other-name"


def test_configuration_that_is_too_long_for_the_log_is_refused(shared: Rig) -> None:
    noise = random.Random(1).randbytes(3_500_000).hex()  # it cannot be compressed to less than its half
    padded = shared.conf(version=2).replace("</cluster>", f"<!-- {noise} --></cluster>")
    answer = rejection(shared, padded)
    assert "too long" in answer.findings[0]


def test_update_that_one_member_cannot_store_is_taken_nowhere_and_says_on_which() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf())
        second = cluster.nodes[1]
        before = sorted(path.name for path in second.conf.parent.iterdir())
        longer = cluster.conf(version=2).replace("</cluster>", f"<!-- {'x' * ROOM} --></cluster>")
        with full_disk(second):
            answer = rejection(cluster, longer)
        assert answer.reason == "not-written"
        assert answer.findings[0].startswith(f"{second.name}: ")
        assert (
            "File too large; free disk space, and try again; nothing was changed on any node"
            in answer.findings[0]
        )
        eventually(lambda: all(_names(node) == before for node in cluster.nodes))
        assert update(cluster.nodes[0], longer) == Updated(old=1, new=2)


def _names(node: Node) -> list[str]:
    return sorted(path.name for path in node.conf.parent.iterdir())


def test_service_is_not_started_where_that_cannot_be_noted() -> None:
    with rig() as cluster:
        addresses = "".join(f'<ip address="127.9.9.{number}"/>' for number in range(1, 41))
        cluster.start(cluster.conf(f'<service name="web" autostart="0">{addresses}</service>'))
        first, second = cluster.nodes
        enable = OperateService(operation=Operation.ENABLE, service=WEB, target=first.name)
        with full_disk(first):
            answer = second.ask(enable)
        assert isinstance(answer, ServiceOperationResult)
        assert (answer.code, answer.owner) == (Code.SUCCESS, second.name)
        refusal = "cannot save its resource tree under /run, so nothing was started"
        eventually(lambda: refusal in first.log + second.log)
        assert "operation=start" not in first.log


def test_node_that_was_away_gets_the_configuration_and_keeps_a_file_that_claims_more() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", attributes='autostart="0"')))
        first, second = cluster.nodes
        second.kill()
        claims_more = cluster.conf(version=9)
        second.conf.write_text(claims_more)
        second.start()
        cluster.wait_online(second)
        eventually(lambda: 'config_version="1"' in second.conf.read_text())
        assert Path(f"{second.conf}.rejected-9").read_text() == claims_more
        assert first.conf.read_text() == second.conf.read_text()


def test_full_stop_puts_the_file_on_every_disk_and_ends_every_daemon() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        first, second = cluster.nodes
        owner = cluster.owner("web")
        more = '<clusternode name="vapp3" nodeid="3"/></clusternodes>'
        new = cluster.conf(cluster.service("web"), version=2).replace("</clusternodes>", more)
        new = new.replace('<cman two_node="1" expected_votes="1"/>', "<cman/>")
        changes = first.ask(GetChanges(new))
        assert isinstance(changes, Changes)
        assert changes.stop[0].startswith("two_node is removed, vapp3 is added (quorum 1 becomes 2)")
        assert first.ask(Reconfigure(new)) == Acknowledged("left the cluster")
        assert [node.daemon and node.daemon.wait(30) for node in cluster.nodes] == [0, 0]
        assert [node.conf.read_text() for node in cluster.nodes] == [new, new]
        assert not owner.runs("web")
        assert "cluster.halting" in second.log


def test_full_stop_for_a_version_that_is_not_newer_is_refused() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(version=5))
        answer = cluster.nodes[0].ask(Reconfigure(cluster.conf(version=5)))
        assert isinstance(answer, UpdateRejected)
        assert (answer.reason, answer.current, answer.proposed) == ("not-newer", 5, 5)
        assert all(node.takes_part() for node in cluster.nodes)
