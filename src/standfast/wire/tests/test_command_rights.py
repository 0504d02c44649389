import pytest

from standfast.wire.command_rights import (
    allows_slashes_in_arguments,
    get_required_permission,
    takes_file_argument,
)
from standfast.wire.ricci import Right


@pytest.mark.parametrize(
    ("command", "right"),
    [
        ("clustat -x", Right.VIEW),
        ("clusvcadm -r web", Right.SERVICE_CMD),
        ("standfast move web", Right.SERVICE_CMD),
        ("standfast service freeze web", Right.SERVICE_CMD),
        ("standfast service delete web", None),
        ("standfast up", Right.NODE_CMD),
        ("standfast fence drill vapp2", Right.NODE_CMD),
        ("standfast fence check", Right.NODE_CMD),
        ("standfast fence check --last --json", Right.VIEW),
        ("standfast fence test - --json", Right.CONFIG),
        ("standfast fence --json test -", None),
        ("standfast fence history", Right.VIEW),
        ("standfast history --json", Right.VIEW),
        ("standfast history -n 5 --out web", Right.SERVICE_CMD),
        ("standfast config show 7", Right.VIEW),
        ("standfast config rollback 7", Right.CONFIG),
        ("ccs --json --lsfenceopts fence_apc", Right.VIEW),
        ("ccs --json --lsresourceopts a --createcluster", None),
        ("standfast boot status --json", Right.VIEW),
        ("standfast boot image build", None),
        ("standfast rollout --reboot --no-wait --without=a,b --limit=60", Right.NODE_CMD),
        ("standfast rollout --reboot --no-wait -- true", None),
        ("standfast rollout --reboot --no-wait --before=unit", None),
        ("standfast rollout --continue", None),
        ("standfast rollout --json --redact", Right.NODE_CMD),
        ("standfast rollout --json", None),
        ("standfast support", None),
        ("standfast fence disk init sdb", None),
        ("standfast fence --json disk init sdb", None),
        ("standfast fence device set pdu ip=10.1.4.9", None),
        ("standfast fence --json device remove pdu", None),
        ("standfast fence --json", Right.NODE_CMD),
        ("standfast node step", None),
        ("standfast maintenance off --force --yes", Right.NODE_CMD),
        ("standfast storage create a /dev/sdb /srv --lvm=vg --yes", Right.CONFIG),
        ("standfast storage enable dlm", Right.CONFIG),
        ("standfast cluster test --without=a --yes", Right.NODE_CMD),
        ("standfast cluster test --html=report", None),
        ("standfast cluster test --peer=resume", None),
        ("standfast cluster test --ssh-user root", None),
        ("standfast cluster backup", None),
        ("standfast replica status --json", Right.VIEW),
        ("standfast replica reseed db vapp2 --yes", Right.CONFIG),
        ("standfast replica promote db vapp2 --force --yes", Right.CONFIG),
        ("standfast service ban web vapp1 --for 30m", Right.SERVICE_CMD),
        ("standfast service clone web copies=2", Right.CONFIG),
        ("standfast service clone web copies@/etc/motd", None),
        ("standfast service unclone web -f /etc/motd", None),
        ("standfast service unclone web -nf/etc/motd", None),
        ("standfast service unclone web --fil=/etc/motd", None),
        ("standfast lock a -- true", None),
        ("mkqdisk -c sdb -l q", None),
        ("standfast fence drill disk", Right.NODE_CMD),
        ("standfast", None),
        ("/bin/clustat", None),
        ("bash", None),
        ("", None),
    ],
)
def test_command_needs_the_right_to_what_it_does(command: str, right: Right | None) -> None:
    assert get_required_permission(command.split()) is right


def test_commands_that_take_files_take_no_names_with_a_slash() -> None:
    commands = ["standfast plan -", "standfast move a/b", "clusvcadm -e a/b", "fence_node x", ""]
    assert [takes_file_argument(c.split()) for c in commands] == [True, False, False, False, False]
    assert [allows_slashes_in_arguments(c.split()) for c in commands] == [False, True, True, False, False]
