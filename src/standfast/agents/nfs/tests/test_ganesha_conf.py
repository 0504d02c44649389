"""exports(5) in nfs-ganesha's words."""

import pytest

from standfast.agents.nfs.ganesha_conf import ExportGrant, render_config
from standfast.resources.ganesha_exports import translate_client, translate_export_options


@pytest.mark.parametrize(
    ("target", "word"),
    [
        ("*", "*"),
        ("0.0.0.0/0", "*"),
        ("10.1.4.11", "10.1.4.11"),
        ("10.1.4.11/24", "10.1.4.0/24"),
        ("10.1.4.0/255.255.255.0", "10.1.4.0/24"),
        ("fd00:4::11", "fd00:0004:0000:0000:0000:0000:0000:0011"),
        ("fd00:4::/64", "fd00:0004:0000:0000:0000:0000:0000:0000/64"),
        ("*.example.com", "*.example.com"),
        ("client[12]", "client[12]"),
        ("@office", "@office"),
        ("client1.example.com", None),
    ],
)
def test_client_is_written_as_ganesha_reads_it(target: str, word: str | None) -> None:
    assert translate_client(target) == word


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("@", "is not a valid netgroup"),
        ("gss/krb5", "is not an NFS client"),
        ("one;two", "is not an NFS client"),
        ("fd00:4::/120", "is too small a network"),
    ],
)
def test_client_that_ganesha_could_not_read_is_refused(target: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        translate_client(target)


def settings(options: str) -> dict[str, str]:
    return dict(setting.split(" = ") for setting in translate_export_options(options))


def test_options_have_the_defaults_of_the_kernels_server() -> None:
    assert settings("") == {
        "Access_Type": "RO",
        "Squash": "Root_Squash",
        "Anonymous_uid": "65534",
        "Anonymous_gid": "65534",
        "PrivilegedPort": "true",
        "SecType": "sys",
    }


@pytest.mark.parametrize(
    ("options", "name", "value"),
    [
        ("rw,sync,no_subtree_check,fsid=77", "Access_Type", "RW"),
        ("rw,ro", "Access_Type", "RO"),
        ("no_root_squash", "Squash", "No_Root_Squash"),
        ("all_squash,no_root_squash", "Squash", "All_Squash"),
        ("all_squash,no_all_squash", "Squash", "Root_Squash"),
        ("anonuid=1000", "Anonymous_uid", "1000"),
        ("anongid=100", "Anonymous_gid", "100"),
        ("insecure", "PrivilegedPort", "false"),
        ("sec=krb5p:krb5i", "SecType", "krb5p, krb5i"),
    ],
)
def test_option_becomes_a_setting(options: str, name: str, value: str) -> None:
    assert settings(options)[name] == value


@pytest.mark.parametrize(
    "option",
    ["subtree_check", "hide", "fsid=0", "fsid=root", "sec=none", "anonuid=nobody", "refer=/a@b", "rW"],
)
def test_option_that_ganesha_does_not_have_is_refused(option: str) -> None:
    with pytest.raises(ValueError, match=f'the option "{option}"; remove it'):
        translate_export_options(f"rw,{option}")


def grant(number: int, client: str, path: str = "/srv/a") -> ExportGrant:
    return ExportGrant(
        resource=f"nfsclient:{client}", path=path, number=number, clients=(client,), permissions=("A = B",)
    )


def test_directory_is_one_export_and_its_closest_client_comes_first() -> None:
    clients = ["*", "@office", "*.example.com", "10.0.0.0/8", "10.1.4.0/24", "10.1.4.11"]
    exports = render_config(
        "/srv/m", "me", [*(grant(2, client) for client in clients), grant(1, "*", "/srv/b")]
    )
    lines = [line.strip() for line in exports.partition("EXPORT {")[2].splitlines()]
    assert [line.partition(";")[0] for line in lines if line.startswith(("Export_Id", "CLIENT"))] == [
        "Export_Id = 1",
        "CLIENT { Clients = *",
        "Export_Id = 2",
        *(f"CLIENT {{ Clients = {client}" for client in reversed(clients)),
    ]


@pytest.mark.parametrize("path", ['/srv/"a"', "/srv/a\\b", "/srv/a\nb"])
def test_path_that_ganesha_could_not_read_is_refused(path: str) -> None:
    with pytest.raises(ValueError, match="cannot read the path"):
        render_config("/srv/m", "me", [grant(1, "*", path)])


def test_server_need_not_be_allowed_to_tell_the_kernel_that_it_serves_disks() -> None:
    core = render_config("/srv/m", "me", ()).partition("NFS_CORE_PARAM {")[2].partition("}")[0]
    assert "Allow_Set_Io_Flusher_Fail = true;" in core
