"""The readiness checker on a machine with systemd and Debian's servers: what it finds, and that it changes nothing."""

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.corosync.booted import BootedMachine, some_machines
from tests.manual.pages import list_pages, read_page
from tests.support import podman_host
from tests.support.distribution import POSTGRESQL_CONFIG, POSTGRESQL_UNIT, POSTGRESQL_VERSION
from tests.support.readiness_checks import build_request, build_service, run_checker, summarize
from tests.support.waiting import eventually

from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, load_config
from standfast.node.agents.installed_agents import add_ocf_agents, find_agents
from standfast.node.services.readiness_inputs import collect_service_needs
from standfast.resources.tree import build_trees
from standfast.wire.guest_disks import DiskImage, GuestDisks
from standfast.wire.readiness import FactKind, Listener, ServiceResult, ServiceToCheck

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

POSTGRES = f"postgres-8 config_file={POSTGRESQL_CONFIG}/postgresql.conf"
DISK = "fs device=LABEL=files mountpoint=/srv/files --resource"
STOCK_SERVERS = ("apache", "nginx", "mariadb", "named", "openldap", "redis", "samba", "tomcat", POSTGRES)
STOCK_UNITS = (
    "apache2",
    "nginx",
    "mariadb",
    "named",
    "redis-server",
    "smbd",
    POSTGRESQL_UNIT,
    "tomcat10",
)

# What the manual tells its reader to provide. Software that this machine lacks is an empty program.
PREPARATION = r"""
ip address add 10.1.4.2/24 dev eth0
mkdir -p /srv/pages /srv/web /t /etc/guests
echo '<domain type="qemu"><name>guest1</name></domain>' >/etc/guests/guest1.xml
for file in /etc/init.d/reports /etc/init.d/httpd /usr/local/bin/reports /usr/local/sbin/ipvsadm /usr/local/sbin/iscsiadm \
  /usr/local/sbin/rpc.nfsd /usr/local/sbin/rpc.mountd /usr/local/sbin/exportfs /usr/local/bin/wiki \
  /usr/local/bin/shop-report /usr/bin/aws /usr/bin/hcloud /usr/local/bin/nsupdate; do
  cp /bin/true $file
done
printf '#!/bin/sh\necho "<config><resource name=\\"r0\\"/></config>"\n' >/usr/local/sbin/drbdadm
printf '#!/bin/sh\necho "status: NOERROR flags: qr aa"\n' >/usr/local/bin/dig
chmod +x /usr/local/sbin/drbdadm /usr/local/bin/dig
for name in web.key aws.env hetzner.env; do install -D -m 600 /dev/null /etc/cluster/$name; done
for name in php-fpm php8.2-fpm shop; do
    printf '[Service]\nExecStart=/bin/sleep 1d\n' >/etc/systemd/system/$name.service
done
mkfs.ext4 -q -L orders /dev/disk0; mkfs.ext4 -q -L files /dev/disk1; mkfs.ext4 -q -L data /dev/disk5
n=8; for label in nginx apache mariadb redis; do mkfs.ext4 -q -L $label /dev/disk$n; n=$((n + 1)); done
vgcreate -q data /dev/disk2; vgcreate -q san /dev/disk6
mkfs.ext4 -q /dev/disk7; mkdir -p /dev/mapper; ln -s /dev/disk7 /dev/mapper/home
for name in a b; do
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name -keyout /t/$name.key -out /t/$name.crt
done
"""
HELPERS = r"""
unit() { name=$1; shift; printf '%s\n' '[Service]' "$@" >/etc/systemd/system/$name.service; }
program() { printf "$1" >@; chmod +x @; }
apache() { printf '%s\n' 'Include apache2.conf' "$@" >@; }
nginx() { echo "events {} http { server { listen 81; $1 } }" >@; }
database() { install -d -o $1 -m $2 @; echo $postgresql_version >@/PG_VERSION; touch @/c; }
guest() { echo "<domain type='qemu'><name>one</name><devices>$1</devices></domain>" >@; }
"""
TLS = "'LoadModule ssl_module /usr/lib/apache2/modules/mod_ssl.so' 'SSLCertificateFile /t/a.crt'"
GUEST = "vm xmlfile=@ hypervisor_uri=test:///default"

# A command that prepares the file @, the service, and the expected result.
CASES = (
    (":", "script file=@", "not-ready: @ is missing"),
    ("echo x >@", "script file=@", "not-ready: @ is not executable"),
    ("program ''", "script file=@", "not-ready: @ is empty"),
    ("ln -s /gone @", "script file=@", "not-ready: @ is a link to /gone, which is missing"),
    ("mkfifo @", "script file=@", "not-ready: @ is not a regular file"),
    ("program '#!/usr/bin/env gone'", "script file=@", "not-ready: the interpreter gone of @ is missing"),
    (r"program '#!/bin/sh\r\n'", "script file=@", "not-ready: @ has DOS line endings"),
    (r"program '#!/bin/sh\ncase x in\n'", "script file=@", "not-ready: @ has a syntax error"),
    (r"program '#!/bin/sh\nexit 0\n)payload'", "script file=@", "ready"),
    (
        r"program '#!/bin/sh\nDAEMON=/usr/sbin/gone\n'",
        "script file=@",
        "not-ready: /usr/sbin/gone is missing",
    ),
    (
        "sed s/libc.so.6/libq.so.6/ /bin/true >@; chmod +x @",
        "process command=@",
        "not-ready: the library libq.so.6 .*",
    ),
    (
        "install -m 700 /bin/true @",
        "process command=@ user=nobody",
        'not-ready: user "nobody" cannot access @',
    ),
    (":", "process command=/bin/true user=gone", 'not-ready: user "gone" does not exist'),
    (":", "process command='/usr/bin/python3 @'", "not-ready: @ is missing"),
    (":", "process command='/bin/true --config @.ini'", "not-ready: @.ini is missing"),
    (":", "process command='/bin/true --output @.json'", "ready"),
    (":", "process command=/bin/true directory=@", "not-ready: @ is missing"),
    (":", "process command=/bin/true environment_file=@", "not-ready: @ is missing"),
    (":", "ocf:heartbeat:gone", "not-ready: .*/gone is missing"),
    (":", f"{DISK} script file=/srv/files/run", "unknown: .* the cluster mounts /srv/files"),
    ("ln -s ../srv/files @", f"{DISK} script file=@/run", "unknown: .* the cluster mounts /srv/files"),
    (":", "script file=/bin/true --resource script file=@/run", "unknown: .* unless script:one provides it"),
    (":", "script file=/bin/true --resource script file=/etc/init.d/gone", "not-ready: .*gone is missing"),
    (":", "systemd unit=gone", "not-ready: gone.service is not installed"),
    ("ln -s /dev/null /etc/systemd/system/a.service", "systemd unit=a", "not-ready: a.service is masked"),
    ("unit b", "systemd unit=b", "not-ready: b.service has an invalid unit file"),
    ("unit c ExecStart=@", "systemd unit=c", "not-ready: @ is missing"),
    ("unit d ExecStart=true User=gone", "systemd unit=d", 'not-ready: user "gone" does not exist'),
    ("unit e ExecStart=true EnvironmentFile=@", "systemd unit=e", "not-ready: @ is missing"),
    ("unit f ExecStart=true [Unit] Requires=a.service", "systemd unit=f", "not-ready: a.service is masked"),
    ("unit g ExecStart=true [Unit] ConditionPathExists=@", "systemd unit=g", "not-ready: @ is missing"),
    (
        "unit h ExecStart=true ExecStartPre=-@ EnvironmentFile=-@ WorkingDirectory=-@",
        "systemd unit=h",
        "ready",
    ),
    ("unit i ExecStart=true User=gone DynamicUser=yes [Unit] Wants=a.service", "systemd unit=i", "ready"),
    ("unit j 'ExecStart=/bin/cat /etc/j.conf'", "systemd unit=j", "not-ready: /etc/j.conf is missing"),
    (
        "unit k 'ExecStartPre=touch /etc/k.conf' 'ExecStart=/bin/cat /etc/k.conf'",
        "systemd unit=k",
        "unknown: /etc/k.conf is missing, unless ExecStartPre:k.service provides it",
    ),
    (
        "unit l Environment=F=/etc/l.conf 'ExecStart=/bin/cat $F'",
        "systemd unit=l",
        "not-ready: /etc/l.conf is missing",
    ),
    ("unit m ExecStart=@ RootDirectory=/srv", "systemd unit=m", "unknown: .* has its own mounts"),
    (
        r"""mkdir @; touch @/c; printf '#!/bin/sh\necho ERROR: [@/c:7] nonsense >&2; exit 78' >@/php-fpm8.2
        chmod +x @/php-fpm8.2; unit n 'ExecStart=@/php-fpm8.2 --fpm-config @/c'""",
        "systemd unit=n",
        "not-ready: @/c is not valid: the server rejects line 7",
    ),
    ("nginx 'listen 10.1.4.9:82;'", "ip address=10.1.4.9 --resource nginx config_file=@", "ready"),
    ("apache Nonsense", "apache config_file=@", "not-ready: @ is not valid: the server rejects line 2"),
    ("apache 'ErrorLog /gone/log'", "apache config_file=@", "not-ready: .*/gone.*"),
    ("apache 'ErrorLog /srv/files/logs/log'", f"{DISK} apache config_file=@", "unknown: .*/srv/files"),
    ("apache 'DocumentRoot /srv/files/www'", f"{DISK} apache config_file=@", "unknown: .*/srv/files"),
    (
        f"apache {TLS} 'SSLCertificateKeyFile /t/b.key'",
        "apache config_file=@",
        "not-ready: /t/b.key is not the key .*",
    ),
    (f"apache {TLS} 'SSLCertificateKeyFile /t/a.key'", "apache config_file=@", "ready"),
    (
        "nginx 'nonsense;'",
        "nginx config_file=@",
        "not-ready: @ is not valid: the server rejects line 1",
    ),
    ("nginx 'access_log /gone/log;'", "nginx config_file=@", "not-ready: /gone is missing"),
    (
        "nginx 'ssl_certificate /gone; ssl_certificate_key /gone;'",
        "nginx config_file=@",
        "not-ready: .*/gone.*",
    ),
    ("nginx 'include /srv/files/site;'", f"{DISK} nginx config_file=@", "unknown: .*/srv/files"),
    (
        r"printf '[mysqld]\nnonsense=1\n' >@",
        "mariadb config_file=@",
        "not-ready: .* rejects the option in line 2 of @",
    ),
    (r"printf '[mysqld]\nserver_audit_logging=1\n' >@", "mariadb config_file=@", "unknown: .* plugin .*"),
    (
        "echo 'nonsense = 1' >@",
        "postgres-8 config_file=@",
        "not-ready: @ is not valid: the server rejects line 1",
    ),
    ("database postgres 750", "postgres-8 config_file=@/c", "ready"),
    ("database postgres 777", "postgres-8 config_file=@/c", "not-ready: PostgreSQL rejects the mode of @"),
    ("database root 755", "postgres-8 config_file=@/c", 'not-ready: user "postgres" does not own @'),
    ("""echo "data_directory='/t'" >@""", "postgres-8 config_file=@", "not-ready: /t contains no database"),
    ("echo 'nonsense;' >@", "named config_file=@", "not-ready: @ is not valid: the server rejects line 1"),
    ("echo nonsense >@", "openldap config_file=@", "not-ready: @ is not valid: the server rejects line 1"),
    ("echo '[global' >@", "samba config_file=@", "not-ready: @ is not valid"),
    (
        "echo 'requirepass a b' >@",
        "redis config_file=@",
        "not-ready: @ is not valid: the server rejects line 1",
    ),
    ("echo 'prot 1' >@", "ocf:heartbeat:redis config=@", "not-ready: @ is not valid: .* line 1( of @)?"),
    (
        r"printf '[mysqld]\nprot=1\n' >@",
        "ocf:heartbeat:mariadb config=@ node_list=a",
        "not-ready: .* line 2 of @",
    ),
    (r"printf '[mysqld]\nport=1\n' >@", "ocf:heartbeat:mariadb config=@ node_list=a", "ready"),
    ("mkdir @", "redis directory=@", 'not-ready: user "redis" cannot write to @'),
    ("mount -m -t tmpfs -o ro none @", "redis directory=@", "not-ready: @ is on a read-only file system"),
    ("mount -m -t tmpfs -o size=4k none @; echo >@/x", "redis directory=@", "not-ready: .* of @ is full"),
    (
        "mkdir -p @/conf; echo '<' >@/conf/server.xml",
        "tomcat catalina_base=@",
        "not-ready: .* is not valid: .*",
    ),
    (":", "fs device=/dev/disk0 mountpoint=@ fstype=ext4", "ready"),
    (":", "fs device=/dev/gone mountpoint=@", "not-ready: device /dev/gone does not exist; .*"),
    (":", "fs device=/dev/disk0 mountpoint=@ fstype=xfs", "not-ready: /dev/disk0 contains ext4, not xfs"),
    (":", "fs device=/dev/disk3 mountpoint=@", "not-ready: /dev/disk3 is read-only"),
    (
        "cp /dev/disk0 /dev/disk4",
        "fs device=LABEL=orders mountpoint=@",
        "not-ready: .* matches several devices .*",
    ),
    ("touch @", "fs device=/dev/disk0 mountpoint=@", "not-ready: @ is not a directory"),
    ("mount -m -t tmpfs other @", "fs device=/dev/disk0 mountpoint=@", "not-ready: other is mounted on @"),
    (":", "bind-mount source=/gone mountpoint=@", "not-ready: /gone is missing"),
    (":", "lvm vg_name=gone", 'not-ready: volume group "gone" is missing'),
    (":", "netfs host=192.0.2.1 export=/x mountpoint=@", "not-ready: there is no route to 192.0.2.1"),
    (
        "rm -f /usr/sbin/mount.cifs",
        "netfs fstype=cifs host=127.0.0.1 export=x mountpoint=@",
        "not-ready: mount.cifs is not installed",
    ),
    (":", "ip address=192.0.2.1", "not-ready: no address in the subnet .*"),
    (
        "ip link add x0 type veth; ip address add 10.2.0.1/24 dev x0",
        "ip address=10.2.0.9",
        'not-ready: .*"x0" is down; .*',
    ),
    (
        "ip link add y0 type veth peer y1; for i in y0 y1; do ip link set $i up; ip a add fe80::9/64 dev $i; done",
        "ip address=fe80::1%y1/64",
        "ready",
    ),
    (":", "route destination=10.3.0.0/24 device=gone", 'not-ready: interface "gone" is missing or down'),
    (":", f"podman image={podman_host.IMAGE}", "ready"),
    (":", "podman image=localhost/gone", 'not-ready: the image "localhost/gone" is missing'),
    (":", f"podman image={podman_host.IMAGE} run_opts='-v @:/x'", "not-ready: @ is missing"),
    (
        ":",
        f"podman image={podman_host.IMAGE} run_opts=--network=gone",
        'not-ready: podman has no network "gone"',
    ),
    (":", "vm hypervisor_uri=test:///default", 'not-ready: libvirt has no guest "one"'),
    ("""guest '<disk><source file="/gone"/></disk>'""", GUEST, "not-ready: /gone is missing"),
    (
        """guest '<interface><source bridge="br9"/></interface>'""",
        GUEST,
        'not-ready: the bridge "br9" is missing',
    ),
    ("""guest '<interface><source network="default"/></interface>'""", GUEST, "ready"),
)


@pytest.fixture(name="node", scope="module")
def _node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BootedMachine]:
    with ExitStack() as disks, some_machines(1) as (node,):
        node.install_free()
        node.power_on()
        eventually(lambda: node.unit("basic.target", "ActiveState") == "active", what="it has booted")
        for index in range(12):
            (image := tmp_path_factory.mktemp("disk") / "image").touch()
            os.truncate(image, 16 * 2**20)
            words = ("losetup", "--find", "--show", *(["--read-only"] * (index == 3)), str(image))
            device = subprocess.check_output(words, text=True).strip()
            disks.callback(subprocess.run, ("losetup", "--detach", device), check=True)
            node.must("mknod", device, "b", "7", str(os.minor(Path(device).stat().st_rdev)))
            node.must("ln", "-s", device, f"/dev/disk{index}")
        node.must("sh", "-ec", PREPARATION)
        node.must(*(word.replace("mount -t cgroup2", ":") for word in podman_host.HOST), "/t/podman", "true")
        node.must("podman", "tag", podman_host.IMAGE, "localhost/shop:1")
        yield node


def check(node: BootedMachine, *texts: str) -> dict[str, ServiceResult]:
    return run_checker(build_request(*(build_service(text, text) for text in texts)), node.within)


def list_manual_services() -> list[str]:
    """Return the resources of each service that a page creates or extends."""
    services: dict[tuple[Path, str], list[str]] = {}
    command = (
        r"(?m)^(?:\$ |sudo )?standfast (?:service create (\w\S*) .*?--resource|resource add (\w\S*)) (.*)"
    )
    for page in list_pages():
        for name in re.findall(r"(?m)^standfast service create-nfs (\w+)", read_page(page)):
            services[page, name] = [f"{DISK} nfsserver"]
        for created, extended, text in re.findall(command, read_page(page).replace("\\\n", " ")):
            if " ref=" not in text:
                services.setdefault((page, created or extended), []).append(
                    text.replace("$admin", "/usr/bin/psql")
                )
        for name, text in re.findall(r"(?m)^(?:\$ )?standfast service create vm:(\S+)(.*)", read_page(page)):
            services[page, f"vm:{name}"] = [f"vm name={name} hypervisor_uri=test:///default {text}"]
    return sorted({" --resource ".join(texts) for texts in services.values()})


def list_manual_xml_services() -> Iterator[ServiceToCheck]:
    """Yield the services of each XML example. Dummy replaces the OCF agents."""
    agents = add_ocf_agents(find_agents(()), '<ocf.heartbeat.Dummy name="a"/>')
    for page in list_pages():
        for block in re.findall(r"(?ms)^```xml\n(.*?)^```", read_page(page)):
            if not re.search("<(service|vm) ", block):
                continue
            text = re.sub(r"(?s).*<rm>|</rm>.*", "", block)
            text = re.sub(r"(</?)ocf\.[\w.-]+", r"\1ocf.heartbeat.Dummy", text)
            for name in {*re.findall(r'service="(\w+)"', text)} - {
                *re.findall(r'<service name="(\w+)"', text)
            }:
                text += f'<clone primaries="1"><service name="{name}"/></clone>'
            config = load_config(text.replace("vapp", "node"), EMPTY_NODES).cluster
            needs = collect_service_needs(config, build_trees(config.rm, agents.metadata), agents.programs)
            assert not needs.load_failures
            yield from needs.services.values()


def test_stock_servers_are_ready_and_their_check_changes_no_file(node):
    texts = (*STOCK_SERVERS, *(f"systemd unit={unit}" for unit in STOCK_UNITS))
    node.must("sh", "-c", "rm -f /var/log/nginx/* /var/log/apache2/* /var/log/redis/*; touch /t/before")
    results = check(node, *texts)
    changed = node.must("find", "/etc", "/run", "/var/lib", "/var/log", "/var/cache", "-cnewer", "/t/before")
    assert {name: summarize(one) for name, one in results.items()} == dict.fromkeys(texts, "ready")
    assert (
        re.findall(".*(?:apache|nginx|mysql|bind|named|ldap|slapd|redis|samba|tomcat|postgres).*", changed)
        == []
    )


def test_no_example_of_the_manual_raises_an_alarm(node):
    texts = [re.sub(r"/etc/postgresql/\d+/main", POSTGRESQL_CONFIG, text) for text in list_manual_services()]
    results = [*map(summarize, check(node, *texts).values())]
    assert len(results) > 12
    assert any(text.startswith("vm ") for text in texts)
    services = [replace(one, name=str(n)) for n, one in enumerate(list_manual_xml_services())]
    assert len(services) > 15
    results += map(summarize, run_checker(build_request(*services), node.within).values())
    assert [one for one in results if one.startswith("not-ready") or "the check" in one] == []


def test_each_fault_is_reported_with_its_cause(node):
    cases = [
        [re.sub(r"(?<!\$)@", f"/t/{n}", part) for part in (HELPERS + case[0], *case[1:])]
        for n, case in enumerate(CASES)
    ]
    script = "\n".join(command for command, _, _ in cases)
    node.must("env", f"postgresql_version={POSTGRESQL_VERSION}", "sh", "-efc", script)
    services = (build_service(text, str(n)) for n, (_, text, _) in enumerate(cases))
    results = run_checker(build_request(*services), node.within)
    node.must("wipefs", "--all", "/dev/disk4")
    found = [(text, summarize(results[str(n)]), expected) for n, (_, text, expected) in enumerate(cases)]
    wrong = [f"{text}: {result}" for text, result, expected in found if not re.fullmatch(expected, result)]
    assert not wrong, "\n".join(wrong)
    assert "nonsense" not in repr(results).lower(), "rejected text may be a password"


def test_owner_checks_the_addresses_and_devices_of_a_proposal(node):
    node.must("mount", "-m", "-t", "tmpfs", "old", "/t/replaced")
    texts = (
        "ip address=192.0.2.1",
        "fs device=/dev/gone mountpoint=/t/new",
        "fs device=/dev/disk0 mountpoint=/t/replaced",
    )
    request = build_request(*(replace(build_service(text, text), is_active_here=True) for text in texts))
    results = run_checker(replace(request, is_proposal=True), node.within)
    assert [results[text].readiness for text in texts] == ["not-ready", "not-ready", "ready"]


def test_only_a_started_service_has_its_shared_files_read(node):
    node.must("sh", "-ec", "mount -m -t tmpfs none /t/shared; echo 'mistyped;' >/t/shared/site.conf")
    node.write("/t/shared.conf", "events {} http { include /t/shared/*.conf; }")
    service = build_service(
        "fs device=LABEL=files mountpoint=/t/shared --resource nginx config_file=/t/shared.conf"
    )
    stopping = build_request(replace(service, is_active_here=True))
    started = replace(stopping, running_here=frozenset({"web"}))
    assert [summarize(run_checker(one, node.within)["web"]) for one in (stopping, started)] == [
        "unknown: /t/shared/*.conf cannot be checked, because the cluster mounts /t/shared",
        "not-ready: /t/shared.conf is not valid: the server rejects line 1 of /t/shared/site.conf",
    ]


def test_device_of_a_mirror_is_unknown_while_it_is_secondary(node):
    service = replace(
        build_service("fs device=/dev/drbd0 mountpoint=/t/mirror"),
        providers=build_service("drbd-replica").resources,
    )
    result = run_checker(build_request(service), node.within)["web"]
    assert summarize(result) == "unknown: /dev/drbd0 cannot be checked while drbd-replica:one is secondary"


def test_unit_or_guest_is_a_duplicate_only_while_another_node_runs_its_service(node):
    node.must("systemd-run", "--unit=twice", "sleep", "1d")
    texts = ("systemd unit=twice", "vm name=test hypervisor_uri=test:///default", "systemd unit=php-fpm")
    request = build_request(*(build_service(text, text) for text in texts))
    assert {*map(summarize, run_checker(request, node.within).values())} == {"ready"}
    results = run_checker(replace(request, running_elsewhere=frozenset(texts)), node.within)
    assert [[one.kind for one in results[text].findings] for text in texts] == [
        ["duplicate"],
        ["duplicate"],
        [],
    ]


def test_mariadb_is_asked_for_its_default_data_directory(node):
    node.write(
        "/t/ubuntu/mariadbd",
        '#!/bin/sh\n/usr/sbin/mariadbd "$@" | sed s,/var/lib/mysql,/var/lib/mariadb,\n',
        0o755,
    )
    node.write("/t/ubuntu/my.cnf", "")
    request = build_request(build_service("mariadb config_file=/t/ubuntu/my.cnf"))
    result = run_checker(replace(request, path=f"/t/ubuntu:{request.path}"), node.within)["web"]
    assert summarize(result) == "not-ready: /var/lib/mariadb is missing"


def test_slapd_that_may_not_read_the_temporary_copy_leaves_the_result_unknown(node):
    node.write("/t/confined/slapd", '#!/bin/sh\nexec setpriv --reuid=nobody /usr/sbin/slapd "$@"\n', 0o755)
    request = build_request(build_service("openldap"))
    result = run_checker(replace(request, path=f"/t/confined:{request.path}"), node.within)["web"]
    assert summarize(result).startswith("unknown: slapd may not read a temporary copy")


def test_check_activates_no_daemon_through_its_socket(node):
    sockets = {"docker": "/run/docker.sock", "libvirtd-ro": "/run/libvirt/libvirt-sock-ro"}
    node.write("/usr/local/bin/docker", "#!/bin/sh\ncurl --unix-socket /run/docker.sock localhost\n", 0o755)
    disk = '<devices><disk><source file="/gone"/></disk></devices>'
    node.write("/etc/libvirt/qemu/one.xml", f'<domain type="qemu"><name>one</name>{disk}</domain>')
    with ExitStack() as units:
        for name, path in sockets.items():
            node.write(
                f"/etc/systemd/system/{name}.socket", f"[Socket]\nListenStream={path}\nRemoveOnStop=yes\n"
            )
            node.write(f"/etc/systemd/system/{name}.service", "[Service]\nExecStart=touch /t/activated\n")
            node.must("systemctl", "start", f"{name}.socket")
            units.callback(node.must, "systemctl", "stop", f"{name}.socket")
        results = check(node, "docker image=shop run_opts=--network=shop", "vm", "vm name=two")
    assert not node.seen("/t/activated").exists()
    assert sorted(map(summarize, results.values())) == [
        "not-ready: /etc/libvirt/qemu/two.xml is missing",
        "not-ready: /gone is missing",
        "unknown: the image cannot be checked without starting Docker",
    ]


def test_facts_cover_included_files_and_the_ids_of_users_on_shared_storage(node):
    text = f"{DISK} nginx"
    before = set(check(node, text)[text].facts)
    node.must("sh", "-c", "echo >>/etc/nginx/mime.types; touch /etc/nginx/conf.d/new.conf")
    changed = {fact.name for fact in before - set(check(node, text)[text].facts)}
    assert changed == {"/etc/nginx/mime.types", "/etc/nginx/conf.d/*.conf"}
    assert [(fact.name, fact.value) for fact in before if fact.kind is FactKind.USER] == [("www-data", "33")]


@pytest.mark.parametrize(
    ("flag", "verdict"),
    [("", "ready"), ("<t:transient/>", 'not-ready: the guest "one" runs without a definition')],
)
def test_running_guest_needs_a_definition_for_its_next_start(node, flag, verdict):
    node.write(
        "/t/host.xml",
        '<node><domain type="test" xmlns:t="http://libvirt.org/schemas/domain/test/1.0"><name>one</name>'
        f"<memory>8192</memory><os><type>hvm</type></os>{flag}</domain></node>",
        0o644,
    )
    service = replace(build_service("vm hypervisor_uri=test:///t/host.xml"), is_active_here=True)
    request = replace(build_request(service), running_here=frozenset({"web"}))
    assert summarize(run_checker(request, node.within)["web"]) == verdict


def test_port_is_a_fault_only_if_a_foreign_program_has_it_on_the_same_address(node):
    node.must(
        "systemd-run", "--unit=other", "/usr/bin/python3", "-m", "http.server", "-b", "127.0.0.1", "8001"
    )
    eventually(lambda: ":8001" in node.must("ss", "-ltn"), what="it listens")
    wanted = replace(build_service("process command=/bin/true"), listeners=(Listener("", 8001),))
    request = build_request(
        wanted,
        replace(wanted, name="elsewhere", listeners=(Listener("10.1.4.150", 8001),)),
        replace(build_service("systemd unit=other", "own"), listeners=wanted.listeners),
    )
    assert {name: summarize(one) for name, one in run_checker(request, node.within).items()} == {
        "web": "not-ready: port 8001 is in use by python3",
        "elsewhere": "ready",
        "own": "unknown: port 8001 is in use by python3",
    }
    assert summarize(run_checker(replace(request, prefix="/t"), node.within)["web"]) == "ready"


def test_validate_all_runs_only_on_request_and_one_that_hangs_delays_no_other_service(node):
    node.write("/usr/lib/ocf/resource.d/site/hangs", "#!/bin/sh\nsleep 777\n", 0o755)
    node.write(
        "/usr/lib/ocf/resource.d/site/fails", "#!/bin/sh\necho bad $OCF_RESKEY_password; exit 5\n", 0o755
    )
    request = build_request(
        build_service("ocf:site:hangs", "a"), build_service("ocf:site:fails password=sesame")
    )
    assert [*map(summarize, run_checker(request, node.within).values())] == ["ready", "ready"]
    results = run_checker(replace(request, runs_validate_all=True, service_timeout_s=3), node.within)
    first, second = map(summarize, results.values())
    assert first.startswith("not-ready: validate-all of ocf.site.fails:one returned 5: bad ")
    assert "sesame" not in first
    assert second == "unknown: the check timed out after 3 s"
    eventually(lambda: "sleep 777" not in node.must("ps", "ax"), what="the agent is killed")


@pytest.mark.long
def test_definition_with_an_outdated_image_is_not_ready_and_differs(node):
    disks = GuestDisks(
        guest="one", current=(DiskImage("vda", "/overlay"),), outdated=(DiskImage("vda", "/base"),)
    )
    service = replace(build_service("vm hypervisor_uri=test:///default xmlfile=/t/one.xml"), disks=(disks,))

    def check_image(path):
        disk = f"<disk><source file='{path}'/><target dev='vda'/></disk>"
        node.write("/t/one.xml", f"<domain><name>one</name><devices>{disk}</devices></domain>", 0o644)
        return run_checker(build_request(service), node.within)["web"]

    current, outdated = check_image("/overlay"), check_image("/base")
    assert summarize(current) == "ready"
    assert re.match("not-ready: .*/base is outdated", summarize(outdated))
    assert "the disk list in the definition of one" in {
        fact.name for fact in {*current.facts} - {*outdated.facts}
    }
