"""A node's identity, from its first admission to what its first stage unpacks, with the real openssl and ssh-keygen."""

import base64
import io
import subprocess
import tarfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.boot.identity.admission import (
    CallerAddress,
    create_admission_token,
    describe_exposed_nodes,
    forget_machine,
    read_admission_tokens,
    read_machine_secret,
    register_machine_secret,
)
from standfast.boot.identity.contents import AUTHORIZED_KEYS, OverlayFile
from standfast.boot.identity.identities import (
    apply_overlays,
    collect_node_files,
    is_stale,
    list_unstored_files,
    read_shared_contents,
    write_identities,
)
from standfast.boot.identity.overlay import read_overlay_files
from standfast.boot.identity.sealing import IdentityStatement, encrypt_and_sign_identity
from standfast.boot.kept_files_sync import FileReportReceiver
from standfast.boot.saved_files import describe_differing_alerts
from standfast.boot.settings_store import create_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.site_key import make_site_key
from standfast.boot.tests.known_key import put_site_key
from standfast.errors import ConfError, RefusedError
from standfast.linux.diskless_node import make_files_receipt, make_race_receipt, make_race_refusal
from standfast.wire.kept_files import RACE_HISTORY, KeptFile, NodeFileReport

pytestmark = [pytest.mark.xdist_group("known_key"), pytest.mark.system]  # made once

SECRET = "5e" * 32
CARD = "00:0c:29:10:52:d4"
NODE = BootNode(name="vapp1", macs=(CARD,), address="10.1.4.201", group="web")
OTHER = BootNode(name="vapp2", macs=("00:0c:29:10:52:d5",), address="10.1.4.202")
CALLER = CallerAddress(address="10.1.4.201", port=1000, mac=CARD)
CONF = """<?xml version="1.0"?>
<cluster name="test" config_version="4"><clusternodes>
<clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
</clusternodes></cluster>
"""


@pytest.fixture
def paths(tmp_path):
    found = boot_paths_under(str(tmp_path))
    put_site_key(found)
    Path(found.cluster_conf).parent.mkdir(parents=True)
    Path(found.cluster_conf).write_text(CONF)
    Path(found.cluster_conf).with_name("authkey").write_bytes(b"k" * 128)
    return found


@pytest.fixture
def site(paths):
    return Site(
        network="10.1.4.0/24",
        address="10.1.4.1",
        interface="eth0",
        domain="test.example.com",
        www=f"{paths.prefix}/www",
        image=3,
        nodes=(NODE, OTHER),
    )


def told(paths, token, *, node="vapp1", secret=SECRET, inner=None, kind="kind secret\n") -> str:
    """What the first stage sends: its secret, that only the boot server can read."""
    words = ("openssl", "pkeyutl", "-encrypt", "-pubin", "-inkey", paths.site_public_key)
    options = ("-pkeyopt", "rsa_padding_mode:oaep", "-pkeyopt", "rsa_oaep_md:sha256")
    text = f"{secret} {inner or token}".encode()
    sealed = subprocess.run((*words, *options), input=text, capture_output=True, check=True).stdout
    return f"node {node}\ntoken {token}\n{kind}secret {base64.b64encode(sealed).decode()}\n"


def opened(site, secret, tmp_path, public_key) -> dict[str, tarfile.TarInfo]:
    """What a machine with this secret finds in its identity, by the commands of the first stage."""
    got = tmp_path / "got"
    got.mkdir(exist_ok=True)
    subprocess.run(("tar", "-xf", Path(site.www, "identity/vapp1"), "-C", got), check=True)
    check = (
        "openssl",
        "dgst",
        "-sha256",
        "-verify",
        public_key,
        "-signature",
        got / "statement.sig",
        got / "statement",
    )
    assert subprocess.run(check, capture_output=True, check=False).returncode == 0
    (got / "secret").write_text(secret)
    cipher = ("-aes-256-ctr", "-pbkdf2", "-iter", "100000", "-md", "sha512")
    words = ("openssl", "enc", "-d", *cipher, "-pass", f"file:{got / 'secret'}", "-in", got / "sealed")
    plain = subprocess.run(words, capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(plain), mode="r:gz") as archive:
        return {
            member.name: (member.mode, archive.extractfile(member).read())
            for member in archive
            if member.isfile()
        }


def test_an_admitted_machine_opens_its_identity_and_no_other_does(paths, site, tmp_path) -> None:
    create_admission_token(paths, "vapp1")
    assert (
        register_machine_secret(paths, site, CALLER, told(paths, read_admission_tokens(paths)["vapp1"]))
        == NODE
    )
    assert write_identities(paths, site) == ("vapp1",)
    files = opened(site, SECRET, tmp_path, paths.site_public_key)
    assert files["etc/hostname"] == (0o644, b"vapp1\n")
    assert files["etc/cluster/cluster.conf"] == (0o640, CONF.encode())
    assert files["etc/cluster/authkey"] == (0o400, b"k" * 128)
    assert files["etc/ssh/ssh_host_ed25519_key"][0] == 0o600
    assert b"10.1.4.202 vapp2 vapp2.test.example.com\n" in files["etc/hosts"][1]
    assert b"127.0.1.1" not in files["etc/hosts"][1]
    with pytest.raises(tarfile.TarError):
        opened(site, "00" * 32, tmp_path, paths.site_public_key)


def test_a_token_serves_once(paths, site) -> None:
    create_admission_token(paths, "vapp1")
    body = told(paths, read_admission_tokens(paths)["vapp1"])
    register_machine_secret(paths, site, CALLER, body)
    with pytest.raises(RefusedError, match="standfast boot node admit vapp1"):
        register_machine_secret(paths, site, CALLER, body)


def test_a_node_with_its_domain_in_its_name_can_be_admitted(paths) -> None:
    create_admission_token(paths, "vapp1.test.example.com")
    assert list(read_admission_tokens(paths)) == ["vapp1.test.example.com"]


def test_invalid_token_is_refused(paths, site) -> None:
    create_admission_token(paths, "vapp1")
    body = told(paths, read_admission_tokens(paths)["vapp1"]).replace("token ", "token é")
    with pytest.raises(RefusedError, match="this is not the machine that was admitted"):
        register_machine_secret(paths, site, CALLER, body)


@pytest.mark.parametrize(
    ("caller", "said"),
    [
        (replace(CALLER, port=40000), "port 40000 is unprivileged"),
        (replace(CALLER, address="10.1.4.202"), "10.1.4.202 is not the address of vapp1"),
        (
            replace(CALLER, mac="00:0c:29:10:52:99"),
            "the MAC address 00:0c:29:10:52:99 does not belong to vapp1",
        ),
    ],
)
def test_only_the_machine_itself_is_admitted(paths, site, caller, said) -> None:
    create_admission_token(paths, "vapp1")
    with pytest.raises(RefusedError, match=said):
        register_machine_secret(paths, site, caller, told(paths, read_admission_tokens(paths)["vapp1"]))
    assert read_machine_secret(paths, "vapp1") == ""


def test_identity_of_another_admission_is_refused(paths, site, tmp_path) -> None:
    create_admission_token(paths, "vapp1")
    token = read_admission_tokens(paths)["vapp1"]
    other = boot_paths_under(str(tmp_path / "other"))
    make_site_key(other)
    for body, said in (
        (told(paths, "0" * 32), "not the machine that was admitted"),
        (told(paths, token, inner="0" * 32), "not the machine that was admitted"),
        (told(paths, token, secret="short"), "not contain a valid machine secret"),
        (told(other, token), "built by another boot server"),
        (f"node vapp1\ntoken {token}\nsecret !!\n", "cannot decrypt"),
        (told(paths, token, node="vapp9"), "no such node"),
        ("", "no such node"),
    ):
        with pytest.raises(RefusedError, match=said):
            register_machine_secret(paths, site, CALLER, body)


def test_an_identity_says_whose_it_is(paths) -> None:
    identity = encrypt_and_sign_identity(paths, IdentityStatement("vapp2", 3, 4), b"files", SECRET)
    with tarfile.open(fileobj=io.BytesIO(identity)) as archive:
        lines = archive.extractfile("statement").read().decode().splitlines()
    assert lines[1:4] == ["node vapp2", "number 3", "image 4"]


def test_an_identity_is_recreated_only_where_something_has_changed(paths, site) -> None:
    create_admission_token(paths, "vapp1")
    register_machine_secret(paths, site, CALLER, told(paths, read_admission_tokens(paths)["vapp1"]))
    write_identities(paths, site)
    assert write_identities(paths, site) == ()
    Path(paths.cluster_conf).write_text(CONF.replace('"4"', '"5"'))
    assert write_identities(paths, site) == ("vapp1",)
    forget_machine(paths, "vapp1")
    write_identities(paths, site)
    assert list(Path(site.www, "identity").iterdir()) == []


def test_the_most_special_overlay_wins(paths, site, tmp_path) -> None:
    for place, text in (
        ("all/etc/motd", "all"),
        ("all/etc/issue.template", "$node at $address costs $$1"),
        ("group/web/etc/motd", "web"),
        ("node/vapp2/etc/motd", "two"),
    ):
        file = Path(paths.overlays, place)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    create_admission_token(paths, "vapp1")
    register_machine_secret(paths, site, CALLER, told(paths, read_admission_tokens(paths)["vapp1"]))
    write_identities(paths, site)
    files = opened(site, SECRET, tmp_path, paths.site_public_key)
    assert files["etc/motd"][1] == b"web"
    assert files["etc/issue"][1] == b"vapp1 at 10.1.4.201 costs $1"
    Path(paths.overlays, "all/etc/issue.template").write_text("$nodename")
    with pytest.raises(ConfError, match=r"issue\.template: cannot substitute 'nodename'; use \$node"):
        write_identities(paths, site)


def test_members_with_disks_are_known_by_the_boot_server_s_own_hosts(paths, site) -> None:
    Path(paths.prefix, "etc/hosts").write_text(
        "127.0.1.1 vapp2\n10.1.4.33 VAPP3 # has a disk\n10.9.9.9 vapp1 other\n"
    )
    hosts = collect_node_files(paths, site, NODE, read_shared_contents(paths, site))[
        "etc/hosts"
    ].data.decode()
    assert hosts.splitlines()[-1] == "10.1.4.33 vapp3"
    assert not {"127.0.1.1", "10.9.9.9"} & set(hosts.split())


def test_an_identity_is_stale_until_it_is_made_of_today_s_files(paths, site) -> None:
    def stale() -> bool:
        return is_stale(
            paths, site, NODE, collect_node_files(paths, site, NODE, read_shared_contents(paths, site))
        )

    assert not stale()  # its machine is not known, and it has none
    Path(paths.machine_secrets_dir).mkdir(parents=True)
    Path(paths.machine_secrets_dir, NODE.name).write_text(SECRET)
    write_identities(paths, site)
    assert not stale()
    Path(paths.cluster_conf).write_text(CONF.replace('"4"', '"5"'))
    assert stale()


@pytest.mark.parametrize(
    ("name", "own"), [("authorized_keys", b"ssh-ed25519 AAAA admin"), ("authorized_keys.removed", b"")]
)
def test_overlay_keeps_the_boot_server_key_at_boot_and_in_a_push(paths, site, name, own) -> None:
    file = Path(paths.overlays, "all/root/.ssh", name)
    file.parent.mkdir(parents=True)
    file.write_bytes(own)
    file.chmod(0o666)
    shared = read_shared_contents(paths, site)
    expected = OverlayFile(shared.authorized_keys + own, 0o600)
    assert collect_node_files(paths, site, NODE, shared)[AUTHORIZED_KEYS] == expected
    assert read_overlay_files(paths, site, NODE) == {AUTHORIZED_KEYS: expected}


def test_network_file_in_an_overlay_starts_networkd(paths, site) -> None:
    file = Path(paths.overlays, "all/etc/systemd/network/eth2.network.template")
    file.parent.mkdir(parents=True)
    assert read_overlay_files(paths, site, NODE) == {}
    file.write_text("Address=10.2.0.$octet/24")
    network, drop_in = read_overlay_files(paths, site, NODE).values()
    assert network.data == b"Address=10.2.0.201/24"
    assert b"Wants=systemd-networkd.service" in drop_in.data


def admit(paths, site, **request) -> None:
    create_admission_token(paths, "vapp1")
    register_machine_secret(
        paths, site, CALLER, told(paths, read_admission_tokens(paths)["vapp1"], **request)
    )


@pytest.mark.parametrize(("kind", "cause"), [("kind serial-numbers\n", "it has no secret"), ("", "too old")])
def test_machine_without_a_secret_is_admitted_only_on_a_trusted_network(paths, site, kind, cause) -> None:
    with pytest.raises(RefusedError, match=f"{cause}.*trusted_network = true"):
        admit(paths, site, kind=kind)
    assert read_machine_secret(paths, "vapp1") == ""
    admit(paths, trusted := replace(site, trusted_network=True), kind=kind)
    assert (read_machine_secret(paths, "vapp1"), list(describe_exposed_nodes(paths, trusted))) == (SECRET, [])


def test_node_of_an_earlier_release_keeps_booting_and_is_named_until_it_shows_a_secret(paths, site) -> None:
    Path(paths.machine_secrets_dir).mkdir(parents=True)
    Path(paths.machine_secrets_dir, "vapp1").write_text(SECRET)
    admit(paths, site, kind="")
    assert write_identities(paths, site) == ("vapp1",)
    assert "Not known to have a secret: vapp1." in "".join(describe_exposed_nodes(paths, site))
    create_site(paths, site)
    FileReportReceiver(paths).store_report("vapp1", NodeFileReport(has_secret=True))
    assert list(describe_exposed_nodes(paths, site)) == []


ALERTS = KeptFile("etc/cluster/alerts.toml", b"[[email]]")
PAIRING = KeptFile("var/lib/standfast/ricci/identity.pem", b"key")
OPEN_RACE = KeptFile(RACE_HISTORY, b'{"tries":1}')


@pytest.fixture
def receiver(paths, site):
    create_site(paths, site)
    admit(paths, site)
    apply_overlays(paths, site)
    write_identities(paths, site)
    return FileReportReceiver(paths)


def test_node_gets_its_files_back_and_a_new_node_only_the_shared_ones(
    paths, site, receiver, tmp_path
) -> None:
    foreign = (
        KeptFile("etc/shadow", b"x"),
        KeptFile("etc/cluster/../shadow", b"x"),
        KeptFile("etc/cluster/authkey"),
        KeptFile("etc/cluster/./authkey"),
    )
    receiver.store_report("vapp1", NodeFileReport(files=(ALERTS, PAIRING, OPEN_RACE, *foreign)))
    own = opened(site, SECRET, tmp_path, paths.site_public_key)
    assert [own[file.path] for file in (ALERTS, PAIRING, OPEN_RACE)] == [
        (0o600, b"[[email]]"),
        (0o600, b"key"),
        (0o600, OPEN_RACE.data),
    ]
    assert (own["etc/cluster/authkey"][1], [path for path in own if "shadow" in path]) == (b"k" * 128, [])
    assert own["etc/cluster/boot-server.files-receipt"][1] == make_files_receipt((ALERTS, PAIRING))
    other = collect_node_files(paths, site, OTHER, read_shared_contents(paths, site))
    assert [file.path in other for file in (ALERTS, PAIRING, OPEN_RACE)] == [True, False, False]


def test_unfinished_edits_on_the_server_do_not_reach_an_identity(paths, site, receiver, tmp_path) -> None:
    draft = Path(paths.overlays, "all/etc/motd.template")
    draft.parent.mkdir(parents=True)
    draft.write_text("$unfinished")
    write_identities(paths, site)
    Path(paths.cluster_conf).write_text("<cluster")
    receiver.store_report("vapp1", NodeFileReport(files=(ALERTS,)))
    files = opened(site, SECRET, tmp_path, paths.site_public_key)
    assert ("etc/motd" in files, ALERTS.path in files, files["etc/cluster/cluster.conf"][1]) == (
        False,
        True,
        CONF.encode(),
    )


def test_overlay_replaces_a_file_of_the_node_and_the_loss_is_named(paths, site, receiver) -> None:
    file = Path(paths.overlays, "all", ALERTS.path)
    file.parent.mkdir(parents=True)
    file.write_text("from the overlay")
    apply_overlays(paths, site)
    receiver.store_report("vapp1", NodeFileReport(files=(ALERTS,), unstored=("etc/snmp/snmpd.conf",)))
    assert (
        collect_node_files(paths, site, NODE, read_shared_contents(paths, site))[ALERTS.path].data
        == b"from the overlay"
    )
    assert list_unstored_files(paths, site, NODE) == [ALERTS.path, "etc/snmp/snmpd.conf"]


def test_nodes_with_differing_alerts_are_named(paths, site, receiver) -> None:
    receiver.store_report("vapp1", NodeFileReport(files=(ALERTS, PAIRING)))
    assert list(describe_differing_alerts(paths, site)) == []  # the other node will boot with a copy
    receiver.store_report("vapp2", NodeFileReport())
    assert "of vapp1 differ from those of vapp2" in "".join(describe_differing_alerts(paths, site))
    receiver.store_report("vapp2", NodeFileReport(files=(ALERTS,)))
    assert list(describe_differing_alerts(paths, site)) == []


def test_file_in_place_of_a_directory_is_named_and_blocks_no_other(paths, site, receiver, tmp_path) -> None:
    file = Path(paths.overlays, "all/etc/cluster/app/data")
    file.parent.mkdir(parents=True)
    file.write_text("from the overlay")
    apply_overlays(paths, site)
    receiver.store_report("vapp1", NodeFileReport(files=(ALERTS, KeptFile("etc/cluster/app", link="/srv"))))
    assert ALERTS.path in opened(site, SECRET, tmp_path, paths.site_public_key)
    assert list_unstored_files(paths, site, NODE) == ["etc/cluster/app"]


def test_race_history_is_not_judged_before_the_peer_has_been_tried(paths, receiver) -> None:
    report = NodeFileReport(files=(OPEN_RACE,))
    assert receiver.store_report("vapp2", report) == make_files_receipt(())
    receiver.store_report("vapp1", NodeFileReport(has_met_peer=True))
    assert receiver.store_report("vapp2", report).endswith(make_race_refusal(report.files))


def test_race_history_is_not_confirmed_while_the_peer_has_been_running_longer(receiver) -> None:
    def is_confirmed(node: str) -> bool:
        return make_race_receipt((OPEN_RACE,)) in receiver.store_report(
            node, NodeFileReport(files=(OPEN_RACE,))
        )

    assert (is_confirmed("vapp1"), is_confirmed("vapp2")) == (True, True)  # both have just started
    receiver.store_report("vapp2", NodeFileReport(has_met_peer=True))
    assert not is_confirmed("vapp1")
    receiver.forget_connection("vapp2")
    assert is_confirmed("vapp1")


@pytest.mark.parametrize(("path", "is_sent"), [("etc/cluster/bmc.passwd", True), ("root/secret", False)])
def test_nodes_get_the_password_file_of_a_fence_device_only_from_etc_cluster(
    paths, site, path, is_sent
) -> None:
    Path(paths.prefix, path).parent.mkdir(exist_ok=True)
    Path(paths.prefix, path).write_text("secret")
    fence = '<fence><method name="1"><device name="bmc" ip="10.1.4.111"/></method></fence>'
    device = (
        f'<fencedevices><fencedevice name="bmc" agent="fence_ipmilan" passwd_file="/{path}"/></fencedevices>'
    )
    conf = CONF.replace('nodeid="1"/>', f'nodeid="1">{fence}</clusternode>').replace(
        "</cluster>", f"{device}</cluster>"
    )
    Path(paths.cluster_conf).write_text(conf)
    assert (path in collect_node_files(paths, site, NODE, read_shared_contents(paths, site))) == is_sent
