"""Servers as Debian's packages set them up, with what an administrator has done to them, and a client of each."""

import subprocess
import threading
import time

from msgspec import Struct
from tests.support.distribution import POSTGRESQL_CLUSTER, POSTGRESQL_CONFIG

ZONE = "$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 10.77.0.9\n"
LEDGER = """#!/usr/bin/python3
import os, signal, socketserver
book = open("/var/lib/ledger/book", "ab+", buffering=0)
class Entry(socketserver.StreamRequestHandler):
    def handle(self):
        line = self.rfile.readline()
        if not line.startswith(b"?") and book.write(line) < len(line):
            return
        book.seek(0)
        self.wfile.write(book.read() if line.startswith(b"?") else b"written")
signal.signal(signal.SIGHUP, lambda *_: os.mkdir("/run/ledger-reloaded"))
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("", 7000), Entry).serve_forever()
"""
LEDGER_UNIT = """[Service]
ExecStart=/usr/local/bin/ledger
ExecReload=kill -HUP $MAINPID
[Install]
WantedBy=multi-user.target
"""
DAV = """<VirtualHost *:8081>
  DocumentRoot /srv/uploads
  <Directory /srv/uploads>
    Dav On
    Options +Indexes
    Require all granted
  </Directory>
</VirtualHost>
"""
SITE = "server { listen 8082; root /srv/drop; dav_methods PUT; autoindex on; }\n"
LDAP = "-x -H ldap://{at} -o nettimeout=2 -D cn=admin,dc=shop -w secret"
DIRECTORY = """dn: olcDatabase={1}mdb,cn=config
changetype: modify
replace: olcSuffix
olcSuffix: dc=shop
-
replace: olcRootDN
olcRootDN: cn=admin,dc=shop
-
replace: olcRootPW
olcRootPW: secret
"""


class Server(Struct, frozen=True, kw_only=True):
    """`word` is said to adopt, and names the service. `before` it starts and `after`, the first machine runs these scripts.

    `write` and `read` are a client's commands, with `{at}` for the address; a record is `r{n}`.
    `process`: the name of its processes. `reload` is an administrator's script on its node, which changes its configuration
    and has that read; `is_reloaded` succeeds there once the change is in force.
    """

    word: str
    unit: str
    process: str
    before: str = ""
    after: str = ""
    write: str
    read: str
    reload: str
    is_reloaded: str


def _file(path: str, text: str) -> str:
    return f"cat >>{path} <<'END'\n{text}END\n"


_PSQL = "psql -XAtq 'host={at} user=shop dbname=shop connect_timeout=2' -c"
_MARIADB = "mariadb --no-defaults -h {at} -u shop -psecret --connect-timeout=2 -NB shop -e"
_REDIS = "redis-cli -e --no-auth-warning -h {at} -a secret"
_SMB = "smbclient //{at}/files -U alice%secret -t 10 -c"
_CURL = "curl -fsS --noproxy '*' --connect-timeout 2"

SERVERS = (
    Server(
        word="postgresql",
        unit="postgresql",
        process="postgres",
        before=f"sed -i \"s/^#listen_addresses.*/listen_addresses = '*'/\" {POSTGRESQL_CONFIG}/postgresql.conf\n"
        + _file(f"{POSTGRESQL_CONFIG}/pg_hba.conf", "host shop shop 10.77.0.0/24 trust\n"),
        after="cd /; runuser -u postgres -- psql -qc 'create user shop' -c 'create database shop owner shop' "
        "-c '\\c shop' -c 'set role shop' -c 'create table t (r text)'",
        write=f"{_PSQL} \"insert into t values ('r{{n}}')\"",
        read=f"{_PSQL} 'select r from t'",
        reload=f"pg_conftool {POSTGRESQL_CLUSTER} set work_mem 7MB; pg_ctlcluster {POSTGRESQL_CLUSTER} reload",
        is_reloaded=f"{_PSQL} 'show work_mem' | grep -x 7MB",
    ),
    Server(
        word="mariadb",
        unit="mariadb",
        process="mariadbd",
        before=_file(
            "/etc/mysql/mariadb.conf.d/90-shop.cnf", "[mysqld]\nskip-name-resolve\ninnodb_log_file_size=8M\n"
        ),
        after='mariadb -e "create database shop; create table shop.t (r text); '
        "grant all on shop.* to shop identified by 'secret'\"",
        write=f"{_MARIADB} \"insert into t values ('r{{n}}')\"",
        read=f"{_MARIADB} 'select r from t'",
        reload="mariadb -e 'set global max_connections = 77'; mariadb-admin reload; logrotate -f /etc/logrotate.d/mariadb",
        is_reloaded=f"{_MARIADB} 'select @@max_connections' | grep -x 77",
    ),
    Server(
        word="redis",
        unit="redis-server",
        process="redis-server",
        # These machines' root is a chroot, in which the kernel makes no user namespace.
        before="mkdir /etc/systemd/system/redis-server.service.d\n"
        + _file("/etc/systemd/system/redis-server.service.d/chroot.conf", "[Service]\nPrivateUsers=no\n")
        + _file("/etc/redis/redis.conf", "requirepass secret\n"),
        write=f"{_REDIS} rpush t r{{n}}",
        read=f"{_REDIS} lrange t 0 -1",
        reload=f"{_REDIS} config set maxclients 77; {_REDIS} config rewrite",
        is_reloaded="grep -x 'maxclients 77' /etc/redis/redis.conf",
    ),
    Server(
        word="slapd",
        unit="slapd",
        process="slapd",
        before="rm /var/lib/ldap/*",
        after=f"ldapmodify -QY EXTERNAL -H ldapi:/// <<'END'\n{DIRECTORY}END\n"
        "printf 'dn: dc=shop\\nobjectClass: domain\\n' | ldapadd " + LDAP.format(at="127.0.0.1"),
        write=f"printf 'dn: ou=r{{n}},dc=shop\\nobjectClass: organizationalUnit\\n' | ldapadd {LDAP}",
        read=f"ldapsearch {LDAP} -b dc=shop dn",
        reload="printf 'dn: cn=config\\nchangetype: modify\\nreplace: olcIdleTimeout\\nolcIdleTimeout: 77\\n' | "
        "ldapmodify -QY EXTERNAL -H ldapi:///",
        is_reloaded="ldapsearch -QY EXTERNAL -H ldapi:/// -b cn=config -s base | grep -x 'olcIdleTimeout: 77'",
    ),
    Server(
        word="apache",
        unit="apache2",
        process="apache2",
        before="install -d -o www-data /srv/uploads; a2enmod -q dav_fs; echo Listen 8081 >/etc/apache2/ports.conf\n"
        + _file("/etc/apache2/sites-enabled/uploads.conf", DAV),
        write=f"{_CURL} -X PUT -d x http://{{at}}:8081/r{{n}}",
        read=f"{_CURL} http://{{at}}:8081/",
        reload="echo Alias /new /srv/uploads >/etc/apache2/conf-available/new.conf; a2enconf -q new; "
        "systemctl reload apache2; logrotate -f /etc/logrotate.d/apache2",
        is_reloaded=f"{_CURL} http://{{at}}:8081/new/ && grep PUT /var/log/apache2/other_vhosts_access.log",
    ),
    Server(
        word="nginx",
        unit="nginx",
        process="nginx",
        before="install -d -o www-data /srv/drop; rm /etc/nginx/sites-enabled/default\n"
        + _file("/etc/nginx/sites-enabled/drop", SITE),
        write=f"{_CURL} -X PUT -d x http://{{at}}:8082/r{{n}}",
        read=f"{_CURL} http://{{at}}:8082/",
        reload="echo 'server {{ listen 8083; return 200; }}' >/etc/nginx/sites-enabled/new; "
        "systemctl reload nginx; logrotate -f /etc/logrotate.d/nginx",
        is_reloaded=f"{_CURL} http://{{at}}:8083/ && grep PUT /var/log/nginx/access.log",
    ),
    Server(
        word="tomcat",
        unit="tomcat10",
        process="java",
        before="sed -i '0,/<init-param>$/{/^ *<init-param>$/s##<init-param><param-name>readonly</param-name>"
        "<param-value>false</param-value></init-param>&#}; /<param-name>listings/{n;s/false/true/}' /etc/tomcat10/web.xml\n"
        "install -d -o tomcat /var/lib/tomcat10/webapps/drop\n"
        + _file("/etc/default/tomcat10", 'JAVA_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"\n'),
        write=f"{_CURL} -X PUT -d x http://{{at}}:8080/drop/r{{n}}",
        read=f"{_CURL} http://{{at}}:8080/drop/",
        reload="echo '<Context docBase=\"/usr/share/common-licenses\"/>' >/etc/tomcat10/Catalina/localhost/new.xml",
        is_reloaded=f"{_CURL} http://{{at}}:8080/new/",
    ),
    Server(
        word="samba",
        unit="smbd",
        process="smbd",
        before="useradd -u 4321 alice; install -d -o alice /srv/files\n"
        "printf 'secret\\nsecret\\n' | smbpasswd -sa alice\n"
        + _file("/etc/samba/smb.conf", "[files]\npath = /srv/files\nread only = no\n"),
        write=f"{_SMB} 'put /etc/debian_version r{{n}}'",
        read=f"{_SMB} ls",
        reload="printf '[new]\\npath = /srv/files\\n' >>/etc/samba/smb.conf; "
        "systemctl reload smbd; smbcontrol smbd reload-config",
        is_reloaded=f"{_SMB.replace('files', 'new')} ls",
    ),
    Server(
        word="named",
        unit="named",
        process="named",
        before=_file("/var/lib/bind/shop", ZONE)
        + "echo 'options { directory \"/var/cache/bind\"; recursion no; dnssec-validation no; notify no; };' "
        ">/etc/bind/named.conf.options\n"
        + _file(
            "/etc/bind/named.conf.local",
            'zone "shop" { type primary; file "/var/lib/bind/shop"; allow-update { any; }; allow-transfer { any; }; };\n',
        ),
        write="printf 'server {at}\\nzone shop\\nadd r{n}.shop 60 A 10.77.0.9\\nsend\\n' | nsupdate -v -t 2",
        read="dig @{at} shop axfr",
        reload="".join(
            f"""echo 'zone "{zone}" {{{{ type primary; file "/etc/bind/db.local"; }}}};' """
            f">>/etc/bind/named.conf.local; {tell}\n"
            for zone, tell in (("one", "systemctl reload named"), ("other", "rndc reconfig"))
        ),
        is_reloaded="dig +short @{at} one | grep -x 127.0.0.1 && dig +short @{at} other | grep -x 127.0.0.1",
    ),
    Server(
        word="ledger",
        unit="ledger",
        process="ledger",
        before="mkdir -p /var/lib/ledger\n"
        + _file("/usr/local/bin/ledger", LEDGER)
        + _file("/etc/systemd/system/ledger.service", LEDGER_UNIT)
        + "chmod +x /usr/local/bin/ledger",
        write="bash -c 'exec 3<>/dev/tcp/{at}/7000; echo r{n} >&3; grep -q written <&3'",
        read="bash -c 'exec 3<>/dev/tcp/{at}/7000; echo ? >&3; cat <&3'",
        reload="systemctl reload ledger",
        is_reloaded="test -d /run/ledger-reloaded",
    ),
)


class Client:
    """Writes numbered records to one server, one after the other, and keeps the numbers that were acknowledged."""

    def __init__(self, server: Server, address: str, network: tuple[str, ...]) -> None:
        """`network`: the words before a command that is to run in the machines' network."""
        self.acknowledged: list[int] = []
        self.times: list[float] = []  # when each of those was
        self.pause_s = 0.2
        self.last_words = ""
        self._address, self._network = address, network
        self._server = server
        self._number = 0
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._write)

    def __enter__(self) -> Client:
        self._is_over.clear()
        self._thread = threading.Thread(target=self._write)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def read(self) -> str:
        """Return all that the server has, "" where it does not answer."""
        ended = self._run(self._server.read, 0)
        return "" if ended.returncode else ended.stdout

    def _run(self, command: str, number: int) -> subprocess.CompletedProcess[str]:
        words = (*self._network, "timeout", "20", "sh", "-c", command.format(at=self._address, n=number))
        return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)

    def _write(self) -> None:
        while True:
            self._number += 1
            ended = self._run(self._server.write, self._number)
            self.last_words = ended.stdout + ended.stderr
            if ended.returncode == 0:
                self.acknowledged.append(self._number)
                self.times.append(time.monotonic())
            if self._is_over.wait(self.pause_s):
                return
