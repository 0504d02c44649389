"""What `standfast doctor` reports about DRBD's configuration."""

from pathlib import Path

import pytest

from standfast.cli.doctor.drbd_checks import check_drbd
from standfast.conf.syntax.parse import parse

DRBDADM = """#!/bin/sh
echo '<config><common><section name="net"><option name="fencing" value="{}"/></section>
<section name="handlers"><option name="fence-peer" value="{}"/></section></common>
<resource name="r0"><host name="a"><address>10.0.0.1</address></host><host name="b"/></resource>
<resource name="unmanaged"><host name="c"/></resource></config>'
"""


@pytest.mark.parametrize("element", [b'<drbd resource="r0"/>', b'<ocf.linbit.drbd drbd_resource="r0"/>'])
@pytest.mark.parametrize(
    ("fencing", "handler", "expected"),
    [
        ("resource-and-stonith", "/bin/true drbd-fence-peer b=b-priv", []),
        ("resource-and-stonith", "/bin/true drbd-fence-peer", [("error", "host b matches no node")]),
        ("resource-and-stonith", "/no/rhcs_fence", [("warning", "host b"), ("error", "is not installed")]),
        ("resource-only", "/bin/true drbd-fence-peer b=b-priv", [("warning", "stale data")]),
        (
            "resource-only",
            "/x/crm-fence-peer.9.sh -t 9",
            [("warning", "host b"), ("error", "needs Pacemaker")],
        ),
        ("<", "", [("warning", "cannot be read")]),
    ],
)
def test_findings(
    tmp_path: Path, element: bytes, fencing: str, handler: str, expected: list[tuple[str, str]]
) -> None:
    (tmp_path / "drbdadm").write_text(DRBDADM.format(fencing, handler))
    (tmp_path / "drbdadm").chmod(0o755)
    resources = list(parse("c", b"<cluster>%s</cluster>" % element).root.elements())
    findings = check_drbd(resources, {"a-priv": ["10.0.0.1"], "b-priv": []}, str(tmp_path), tmp_path)
    for finding, (grade, text) in zip(findings, expected, strict=True):
        assert (finding.grade, text in finding.what) == (grade, True)


@pytest.mark.parametrize(
    ("unit", "timeout", "count"),
    [("drbd.service", "", 1), ("drbd.service", "0", 1), ("drbd.service", "30", 0), ("drbd@r0.target", "", 0)],
)
def test_unit_that_waits_for_an_absent_peer_forever_is_reported(
    tmp_path: Path, unit: str, timeout: str, count: int
) -> None:
    option = f'<option name="wfc-timeout" value="{timeout}"/>' * bool(timeout)
    (tmp_path / "drbdadm").write_text(DRBDADM.replace("</common>", f"<section>{option}</section></common>"))
    (tmp_path / "drbdadm").chmod(0o755)
    (wants := tmp_path / "etc/systemd/system/multi-user.target.wants").mkdir(parents=True)
    (wants / unit).symlink_to(f"/lib/systemd/system/{unit}")
    findings = check_drbd((), {}, str(tmp_path), tmp_path)
    assert ["the peer of r0, unmanaged without" in one.what for one in findings] == [True] * count
