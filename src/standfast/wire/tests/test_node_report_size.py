"""A node's report stays within the limit of released consoles."""

from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.management import ricci


def make_report(count):
    rows = tuple(
        ServiceStatus(
            name=f"service:{n}",
            state="started",
            owner="vapp1",
            last_owner=None,
            restarts=0,
            transition_s=1,
            frozen=n == 7,
        )
        for n in range(count)
    )
    status = Status(
        cluster="c",
        cluster_id=1,
        config_version=1,
        view_id=1,
        quorate=True,
        synced=True,
        local=1,
        nodes=(),
        services=rows,
    )
    return ricci.NodeReport(
        nodename="vapp1", cluster="c", config_version=1, daemon=ricci.Daemon.RUNNING, status=status, time_ms=0
    )


def test_large_report_omits_default_values_and_decodes_unchanged():
    line = ricci.encode_answer(make_report(6000))
    assert len(line) <= 1024 * 1024
    assert ricci.decode_answer(line) == make_report(6000)


def test_small_report_has_every_field():
    assert b'"partial":false' in ricci.encode_answer(make_report(3))
