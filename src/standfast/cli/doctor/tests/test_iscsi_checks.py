"""The iSCSI checks of `standfast doctor`."""

from pathlib import Path

from standfast.cli.doctor.iscsi_checks import check_iscsi
from standfast.conf.syntax.parse import parse


def test_checks_apply_only_if_iscsi_is_used(tmp_path: Path) -> None:
    def check(body: str) -> list[str]:
        root = parse("f", f'<cluster name="Shop">{body}</cluster>'.encode()).root
        return [finding.what for finding in check_iscsi(root, "vapp1", str(tmp_path))]

    assert check("") == []
    assert check('<iscsi><import name="a"/></iscsi>')[:2] == [
        "this node's default initiator name is iqn.2026-01.invalid.standfast:shop:vapp1",
        "iscsiadm is not installed",
    ]
