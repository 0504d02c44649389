"""What is found in a root that somebody has installed as if for one machine."""

from standfast.boot.image.shared_root import find_shared_root_problems, remove_host_keys_and_machine_id


def lay(root, *paths: str) -> None:
    for path in paths:
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text("x")


def test_keys_are_reported_and_those_of_one_machine_removed(tmp_path) -> None:
    lay(tmp_path, "etc/ssh/ssh_host_rsa_key", "etc/ssh/sshd_config", "etc/machine-id", "root/.ssh/id_rsa.pub")
    assert ["/etc/ssh/ssh_host_rsa_key;" in flaw for flaw in find_shared_root_problems(tmp_path)] == [True]
    remove_host_keys_and_machine_id(tmp_path)
    assert ((tmp_path / "etc/machine-id").read_text(), list(find_shared_root_problems(tmp_path))) == ("", [])
    lay(tmp_path, "etc/corosync/authkey", "root/.ssh/id_rsa")
    assert "can read /etc/corosync/authkey, /root/.ssh/id_rsa;" in next(find_shared_root_problems(tmp_path))


def test_corosync_may_start_by_itself_only_with_our_preparation(tmp_path) -> None:
    link = tmp_path / "etc/systemd/system/multi-user.target.wants/corosync.service"
    link.parent.mkdir(parents=True)
    link.symlink_to("/nowhere/here/corosync.service")
    assert "corosync starts at boot" in next(find_shared_root_problems(tmp_path))
    lay(tmp_path, "lib/systemd/system/corosync.service.d/standfast.conf")
    assert list(find_shared_root_problems(tmp_path)) == []
