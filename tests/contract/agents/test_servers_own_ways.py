"""The real PostgreSQL, MariaDB, Apache, slapd and Samba as people keep them: several on a node, their logs, their own tools.

The agents have a network, a /run, a /srv, a /var/log and an /etc/postgresql of their own.
"""

import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import Bench
from tests.processes.agents.applications import DATA, ENTRY, MODULES, SLAPD_CONF, ZONE, file
from tests.support.distribution import POSTGRESQL_BINDIR, POSTGRESQL_VERSION
from tests.support.waiting import eventually

from standfast.agents.servers.server_process import find_main_pid

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(300),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
]

PREPARE = (
    "for folder in /run /srv /var/log /etc/postgresql; do mount -t tmpfs -o mode=755 none $folder; done; "
    'ip link set lo up; ulimit -Sn 1024; exec "$0" "$@"'
)
ENTER = ("unshare", "--mount", "--net", "--ipc", "--uts", "sh", "-ec", PREPARE)
AS_POSTGRES = "setpriv --reuid postgres --regid postgres --clear-groups"
MY_CNF = """[mysqld]
datadir=/srv/{name}
socket={socket}
innodb_log_file_size=4M
innodb_buffer_pool_size=8M
skip-grant-tables
{more}
"""
UPDATED_ZONE = """options { directory "/srv/dns"; recursion no; dnssec-validation no; notify no; };
controls { };
// zone "old" { type primary; file "/etc/shadow"; };
zone "test" { type primary; file "zone"; allow-update { localhost; }; };
"""
HTTPD_CONF = f"""LoadModule mpm_event_module {MODULES}/mod_mpm_event.so
LoadModule authz_core_module {MODULES}/mod_authz_core.so
ServerName web
User www-data
Group www-data
PidFile /run/web.pid
ErrorLog /var/log/web.log
Listen 80
Include sites/*.conf
"""


class Machine:
    """The agents' view of the machine; what is started there is stopped with the test."""

    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self.started: list[tuple[str, dict[str, str]]] = []

    def shell(self, *commands: str) -> str:
        """Run commands, all of which must work; returns what they print."""
        words = self.bench.command("sh", "-ec", "\n".join(commands))
        done = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    def start(self, kind: str, address: str, **given: str) -> tuple[int | None, str]:
        """Start a resource of a service with this address."""
        self.bench.addresses = address
        self.started.append((kind, given))
        return self.bench.agent(kind, "start", **given)


@pytest.fixture(name="apart", scope="module")
def _apart() -> Iterator[ForkServer]:
    with fork_server(ENTER) as server:
        yield server


@pytest.fixture(name="machine")
def _machine(tmp_path: Path, apart: ForkServer) -> Iterator[Machine]:
    made = Machine(Bench(tmp_path, apart))
    made.bench.given_s = 60
    yield made
    for kind, given in made.started:
        made.bench.agent(kind, "stop", **given)
    made.shell("rm -rf /srv/* /etc/postgresql/* /var/log/*")


def of_debian(machine: Machine, name: str) -> str:
    """Make a database as Debian's tool does; returns its configuration."""
    machine.shell(
        f"pg_createcluster {POSTGRESQL_VERSION} {name} -p 5432 -d /srv/{name} --locale C -- -A trust --no-sync"
    )
    return f"/etc/postgresql/{POSTGRESQL_VERSION}/{name}/postgresql.conf"


def of_red_hat(machine: Machine, name: str) -> str:
    """The same with the configuration among the data, two sockets, and a log that it writes itself."""
    machine.shell(
        f"install -d -o postgres /srv/{name} /run/postgresql /run/elsewhere",
        f"{AS_POSTGRES} {POSTGRESQL_BINDIR}/initdb -D /srv/{name} -A trust --no-sync --locale=C",
        f"echo \"unix_socket_directories = '/var/run/postgresql, /run/elsewhere'\" >>/srv/{name}/postgresql.conf",
        f"echo 'logging_collector = on' >>/srv/{name}/postgresql.conf",
    )
    return f"/srv/{name}/postgresql.conf"


def data_at(machine: Machine, host: str) -> str:
    """The folder of the database that answers there."""
    return machine.shell(f"{POSTGRESQL_BINDIR}/psql -h {host} -U postgres -Atc 'SHOW data_directory'")


def mariadb(machine: Machine, name: str, socket: str, more: str = "") -> dict[str, str]:
    """The parameters of an empty MariaDB."""
    machine.shell(
        f"install -d -o nobody /srv/{name} /run/mysqld {Path(socket).parent}",
        file(f"/srv/{name}.cnf", MY_CNF.format(name=name, socket=socket, more=more)),
    )
    return {"name": name, "config_file": f"/srv/{name}.cnf", "mysqld_options": "--user=nobody"}


def apache(machine: Machine) -> dict[str, str]:
    """The parameters of an Apache with one site."""
    machine.shell(
        "mkdir -p /srv/web/sites /srv/old /srv/new; echo old >/srv/old/page; echo new >/srv/new/page",
        "echo 'DocumentRoot /srv/old' >/srv/web/sites/a.conf",
        file("/srv/web/httpd.conf", HTTPD_CONF),
    )
    return {"server_root": "/srv/web", "config_file": "httpd.conf"}


def page(machine: Machine, place: str = "127.0.0.2") -> str:
    return machine.shell(f"curl -s --noproxy '*' http://{place}/page || true")


@pytest.mark.parametrize("layout", [of_debian, of_red_hat])
def test_two_postgresql_with_the_same_socket_run_on_one_node(
    machine: Machine, layout: Callable[[Machine, str], str]
) -> None:
    crane, winch = ({"name": name, "config_file": layout(machine, name)} for name in ("crane", "winch"))
    assert machine.start("postgres-8", "127.0.0.2", **crane)[0] == 0
    status, text = machine.start("postgres-8", "127.0.0.3", **winch)
    assert (status, "connect to this one with: psql -h /var/run/postgresql/winch" in text) == (0, True), text
    found = [data_at(machine, f"/run/postgresql/{name}") for name in ("", "crane", "winch")]
    assert found == ["/srv/crane", "/srv/crane", "/srv/winch"]

    for given in (crane, winch):
        assert machine.bench.agent("postgres-8", "stop", **given) == (0, "")
    assert machine.start("postgres-8", "127.0.0.3", **winch)[0] == 0
    assert data_at(machine, "/run/postgresql") == "/srv/winch"


def test_postgresql_of_debian_has_its_log_its_tools_and_the_data_that_the_last_file_names(
    machine: Machine,
) -> None:
    config = of_debian(machine, "crane")
    machine.shell(
        "mv /srv/crane /srv/moved",
        f"echo \"data_directory = '/srv/moved'\" >/etc/postgresql/{POSTGRESQL_VERSION}/crane/conf.d/moved.conf",
    )
    assert machine.start("postgres-8", "127.0.0.2", config_file=config)[0] == 0
    assert data_at(machine, "127.0.0.2") == "/srv/moved"
    assert "online" in machine.shell("pg_lsclusters")
    machine.shell(f"pg_ctlcluster {POSTGRESQL_VERSION} crane reload")
    assert eventually(
        lambda: (
            "received SIGHUP"
            in machine.shell(f"cat /var/log/postgresql/postgresql-{POSTGRESQL_VERSION}-crane.log")
        )
    )


@pytest.mark.parametrize("socket", ["/run/mysqld/mysqld.sock", "/srv/mysql/mysql.sock"])
def test_two_mariadb_with_the_same_socket_run_on_one_node(machine: Machine, socket: str) -> None:
    crane, winch = (mariadb(machine, name, socket) for name in ("crane", "winch"))
    assert machine.start("mariadb", "127.0.0.2", **crane)[0] == 0
    assert machine.start("mariadb", "127.0.0.3", **winch)[0] == 0
    own = [Path(socket).with_name(f"mariadb-{name}.sock") for name in ("crane", "winch")]
    found = [machine.shell(f"mariadb -S {place} -N -e 'SELECT @@datadir'") for place in (socket, *own)]
    assert found == ["/srv/crane/", "/srv/crane/", "/srv/winch/"]

    assert machine.bench.agent("mariadb", "stop", **crane) == (0, "")
    assert own[0].name not in machine.shell(f"ls {own[0].parent}")


@pytest.mark.parametrize("layout", [of_debian, of_red_hat])
def test_postgresql_that_does_not_start_says_why(
    machine: Machine, layout: Callable[[Machine, str], str]
) -> None:
    status, text = machine.start("postgres-8", "192.0.2.9", config_file=layout(machine, "crane"))
    assert (status, '"192.0.2.9": Cannot assign requested address' in text.splitlines()[-1]) == (1, True), (
        text
    )


@pytest.mark.parametrize("more", ["", "log_error=errors"])
def test_mariadb_that_does_not_start_says_why(machine: Machine, more: str) -> None:
    status, text = machine.start(
        "mariadb", "127.0.0.2", **mariadb(machine, "crane", "/run/mysqld/s", f"speed=9\n{more}")
    )
    assert (status, "unknown variable 'speed=9'" in text.splitlines()[-1]) == (1, True), text


def test_mariadb_whose_start_times_out_says_why(machine: Machine) -> None:
    given = mariadb(machine, "first", "/run/mysqld/s")
    assert machine.start("mariadb", "127.0.0.2", **given)[0] == 0
    machine.bench.given_s = 8
    status, text = machine.start("mariadb", "127.0.0.3", **given | {"name": "second"})
    machine.bench.given_s = 60
    assert (status != 0, "Can't lock aria control file" in text.splitlines()[-1]) == (True, True), text


def find_server_user(machine: Machine, kind: str) -> str:
    pid = find_main_pid(machine.bench.environment(kind))
    return machine.shell(f"ps -o user= -p {pid}")


def test_slapd_that_ran_as_root_keeps_its_data_as_the_distribution_user(machine: Machine) -> None:
    machine.shell(
        "install -d -o openldap /srv/db",
        file("/srv/slapd.conf", SLAPD_CONF.replace(f"{DATA}/openldap", "/srv")),
    )
    given, client = {"config_file": "/srv/slapd.conf"}, "-x -H ldap://127.0.0.2 -D cn=admin,dc=test -w secret"
    assert machine.start("openldap", "127.0.0.2", **given, slapd_options="-u root")[0] == 0
    machine.shell(f"printf '{ENTRY}' | ldapadd {client}")
    assert find_server_user(machine, "openldap") == "root"
    machine.bench.agent("openldap", "stop", **given)
    assert machine.start("openldap", "127.0.0.2", **given)[0] == 0
    assert find_server_user(machine, "openldap") == "openldap"
    machine.shell(f"ldapsearch {client} -b dc=test | grep row", f"ldapdelete {client} dc=test")


@pytest.mark.parametrize(
    ("setup", "obstacle"),
    [
        ("chown root /srv/db", "cannot write to /srv/db"),
        ("chmod 600 /srv/slapd.conf", "cannot read /srv/slapd.conf"),
    ],
)
def test_slapd_whose_files_need_root_still_starts(machine: Machine, setup: str, obstacle: str) -> None:
    machine.shell(
        "install -d -o openldap /srv/db",
        file("/srv/slapd.conf", SLAPD_CONF.replace(f"{DATA}/openldap", "/srv")),
        setup,
    )
    status, text = machine.start("openldap", "127.0.0.2", config_file="/srv/slapd.conf")
    assert (status, find_server_user(machine, "openldap"), obstacle in text) == (0, "root", True), text


@pytest.fixture(name="public_folder")
def _public_folder() -> Iterator[Path]:
    """A prefix below which a server's user can read generated files, unlike below `tmp_path`."""
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


def test_named_that_ran_as_root_keeps_its_updates_as_the_distribution_user(
    public_folder: Path, machine: Machine
) -> None:
    def add_record(name: str) -> None:
        machine.shell(f"printf 'server 127.0.0.1\\nupdate add {name}.test 60 TXT row\\nsend\\n' | nsupdate")

    machine.shell(
        "install -d -m 775 -g bind /srv/dns",
        file("/srv/named.conf", UPDATED_ZONE),
        file("/srv/dns/zone", ZONE),
    )
    given, machine.bench.folder = {"config_file": "/srv/named.conf"}, public_folder
    assert machine.start("named", "127.0.0.1", **given, named_options="-u root")[0] == 0
    add_record("old")
    machine.bench.agent("named", "stop", **given)
    status, text = machine.start("named", "127.0.0.1", **given)
    assert (status, find_server_user(machine, "named")) == (0, "bind"), text
    add_record("new")
    assert machine.shell("dig +short @127.0.0.1 old.test TXT new.test TXT").split() == ['"row"', '"row"']


def test_confined_named_gets_its_configuration_from_a_directory_that_its_profile_allows(
    public_folder: Path, machine: Machine
) -> None:
    machine.shell(
        "install -d -m 775 -g bind /srv/dns",
        file("/srv/named.conf", UPDATED_ZONE),
        file("/srv/dns/zone", ZONE),
        "mount -t tmpfs -o mode=755 none /etc/bind; mount -t tmpfs none /sys/kernel/security",
        "mkdir /sys/kernel/security/apparmor; echo 'named (enforce)' >/sys/kernel/security/apparmor/profiles",
    )
    machine.bench.folder = public_folder
    status, text = machine.start("named", "127.0.0.1", config_file="/srv/named.conf")
    command = machine.shell(
        "ps -o args= -p $(ss -Htlnp sport = 53 | grep -oP -m1 'pid=\\K[0-9]+')",
        "umount /etc/bind /sys/kernel/security",
    )
    assert (status, "-c /etc/bind/.standfast-named.one.conf -u bind" in command) == (0, True), text + command
    assert "/etc/bind/** r," in Path("/etc/apparmor.d/usr.sbin.named").read_text()


def test_apache_that_does_not_start_says_why(machine: Machine) -> None:
    status, text = machine.start("apache", "192.0.2.9", **apache(machine))
    assert (status, "Cannot assign requested address" in text.splitlines()[-1]) == (1, True), text


def test_slapd_that_does_not_start_says_why(machine: Machine) -> None:
    machine.shell("touch /srv/slapd.conf")
    status, text = machine.start("openldap", "192.0.2.9", config_file="/srv/slapd.conf")
    assert (status, "Cannot assign requested address" in text.splitlines()[-1]) == (1, True), text


def test_apache_takes_a_new_site_when_its_own_tool_tells_it(machine: Machine) -> None:
    given = apache(machine)
    assert machine.start("apache", "127.0.0.2", **given)[0] == 0
    assert page(machine) == "old"
    machine.shell(
        "echo 'DocumentRoot /srv/new' >/srv/web/sites/b.conf", "apache2 -d /srv/web -f httpd.conf -k graceful"
    )
    assert eventually(lambda: page(machine) == "new")
    assert page(machine, "127.0.0.1") == ""


def test_device_in_the_place_of_a_pid_file_stays(machine: Machine) -> None:
    given = apache(machine)
    machine.shell("mknod /srv/null c 1 3; echo 'PidFile /srv/null' >>/srv/web/httpd.conf")
    assert machine.start("apache", "127.0.0.2", **given)[0] == 0
    assert machine.shell("stat -c %F /srv/null") == "character special file"


def test_invalid_file_does_not_replace_the_generated_configuration(machine: Machine) -> None:
    given = apache(machine)
    machine.start("apache", "127.0.0.2", **given)
    machine.shell("echo Nonsense >>/srv/web/httpd.conf")
    status, text = machine.bench.agent("apache", "reload", **given)
    assert (status, "Invalid command 'Nonsense'" in text) == (6, True)
    assert (
        "Nonsense"
        not in (machine.bench.folder / "run/standfast/applications/apache.one/httpd.conf").read_text()
    )


def test_user_of_samba_on_its_disk_signs_in_on_another_node(machine: Machine) -> None:
    places = "".join(
        f"{name} = /srv/samba\n" for name in ("private dir", "state directory", "cache directory")
    )
    machine.shell(
        "mkdir -p /srv/samba /srv/share /var/log/samba; hostname vapp1",
        file("/srv/smb.conf", f"[global]\n{places}load printers = no\n[share]\npath = /srv/share\n"),
        "printf 'word\\nword\\n' | smbpasswd -c /srv/smb.conf -s -a daemon",
        "hostname vapp2",
    )
    assert machine.start("samba", "127.0.0.1", config_file="/srv/smb.conf")[0] == 0
    said = machine.shell("smbclient -s /srv/smb.conf -U daemon%word //127.0.0.1/share -c 'pwd' 2>&1 || true")
    assert "Current directory" in said, said


def test_mariadb_continues_its_binary_log_under_another_pid_file(machine: Machine) -> None:
    given = mariadb(machine, "crane", "/run/mysqld/mysqld.sock", "log_bin")
    client = "mariadb -S /run/mysqld/mysqld.sock -NBe"
    as_packaged = given | {"mysqld_options": "--user=nobody --pid-file=/srv/crane/mysqld.pid"}
    assert machine.start("mariadb", "127.0.0.2", **as_packaged)[0] == 0
    machine.shell(f"{client} 'create database a'")
    machine.bench.agent("mariadb", "stop", **as_packaged)
    assert machine.start("mariadb", "127.0.0.2", **given)[0] == 0
    assert (
        machine.shell(f"{client} 'select @@log_bin_basename, @@gtid_binlog_pos'")
        == "/srv/crane/mysqld-bin\t0-1-1"
    )


def test_postgresql_gets_the_variables_of_its_environment_file(machine: Machine) -> None:
    config = of_debian(machine, "main")
    variables = str(Path(config).with_name("environment"))
    machine.shell(
        "echo 'OF_ROOT = hidden' >/srv/private; chmod 600 /srv/private",
        file(variables, "ARCHIVE = 'it''s here' # comment\ninclude '/srv/private'\n"),
    )
    assert machine.start("postgres-8", "127.0.0.2", config_file=config)[0] == 0
    machine.shell(f"{POSTGRESQL_BINDIR}/psql -U postgres -c \"COPY (SELECT 1) TO PROGRAM 'cat; env >seen'\"")
    seen = machine.shell("cat /srv/main/seen").splitlines()
    assert {"ARCHIVE=it's here", "HOME=/var/lib/postgresql", "LANG=C"} <= set(seen)
    assert "OF_ROOT=hidden" not in seen
    machine.shell(f"echo 'KEY = top secret' >{variables}")
    status, text = machine.start("postgres-8", "127.0.0.2", config_file=config)
    assert (status, "its variables are not set" in text, "top secret" in text) == (0, True, False)


def test_first_mariadb_writes_the_default_pid_file(machine: Machine) -> None:
    first, second = (mariadb(machine, name, "/run/mysqld/mysqld.sock") for name in ("a", "b"))
    assert machine.start("mariadb", "127.0.0.2", **first)[0] == 0
    assert machine.start("mariadb", "127.0.0.3", **second)[0] == 0
    paths = [machine.shell(f"mariadb -S /run/mysqld/mariadb-{n}.sock -NBe 'SELECT @@pid_file'") for n in "ab"]
    assert paths == ["/run/mysqld/mysqld.pid", "/run/mysqld/mariadb%3Ab.pid"]
    machine.shell("cmp /run/mysqld/mysqld.pid /run/mysqld/mariadb%3Aa.pid")
    assert machine.bench.agent("mariadb", "stop", **first) == (0, "")
    assert machine.shell("echo /run/mysqld/*.pid") == paths[1]


def test_apache_gets_all_exports_and_the_limit_of_envvars(machine: Machine) -> None:
    given = apache(machine)
    highest = machine.shell("ulimit -Hn")
    machine.shell(
        file("/srv/web/envvars", f"export TZ=Asia/Tokyo\nAPACHE_ULIMIT_MAX_FILES='ulimit -n {highest}'\n")
    )
    assert machine.start("apache", "127.0.0.2", **given)[0] == 0
    pid = machine.shell("cat /run/web.pid")
    assert {"TZ=Asia/Tokyo", "LANG=C"} <= set(Path(f"/proc/{pid}/environ").read_text().split("\0"))
    assert machine.shell(f"awk '/open files/ {{print $4}}' /proc/{pid}/limits") == highest
