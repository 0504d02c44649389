"""Conformance entries for the server agents, with the files and data of Debian's packages."""

from msgspec import json
from msgspec.structs import replace
from tests.contract.agents.conformance.entry import FREEZE, Entry, Reload, Sample
from tests.processes.agents.applications import SKIP_JARS, ZONE, file
from tests.support.distribution import POSTGRESQL_CLUSTER, POSTGRESQL_CONFIG, POSTGRESQL_DATA

from standfast.wire.replica_agent import ORDER_VARIABLE, ReplicaOrder

GET = "curl -fsS -m 20"
DIG = "dig +tcp +tries=1 +short TXT"
PSQL = "runuser -u postgres -- psql -XAtc"
POSTGRESQL_CONF = f"{POSTGRESQL_CONFIG}/postgresql.conf"


def hide(*directories: str) -> str:
    """Return a script after which the files in these directories can be neither found nor created."""
    return "\n".join(f"mount -t tmpfs -o ro none {directory}" for directory in directories)


def require_closed(port: int) -> str:
    """Return a script that fails if the port is open on the virtual IP."""
    return f"if bash -c ': </dev/tcp/$ADDRESS/{port}'; then exit 1; fi"


def append_to(path: str, valid: str, invalid: str, is_changed: str, make_inapplicable: str = "") -> Reload:
    """Return a reload that appends lines to a file."""
    return Reload(
        change=file(f">{path}", f"{valid}\n"),
        is_changed=is_changed,
        invalidate=file(f">{path}", f"{invalid}\n"),
        repair=f"sed -i '$d' {path}",
        make_inapplicable=make_inapplicable,
    )


def list_samples(path: str, *broken: str, valid: str = "") -> tuple[Sample, ...]:
    """Return samples for one file."""
    return (*(Sample(path, text) for text in broken), *([Sample(path, valid, starts=True)] if valid else []))


def render_tls_hosts(second_key: str) -> str:
    """Return two Apache hosts, with the certificates a and b."""
    return "LoadModule ssl_module /usr/lib/apache2/modules/mod_ssl.so\n" + "".join(
        f"<VirtualHost *:443>\nServerName {name}\nSSLEngine on\n"
        f"SSLCertificateFile /srv/{name}.crt\nSSLCertificateKeyFile /srv/{key}.key\n</VirtualHost>\n"
        for name, key in (("a", "a"), ("b", second_key))
    )


CERTIFICATES = """for n in a b; do
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$n -keyout /srv/$n.key -out /srv/$n.crt
done
openssl genpkey -algorithm ed25519 -out /srv/other-type.key
"""
APACHE_SITE = """Listen 127.0.0.1:8081
<IfModule absent_module>
Listen 8082
</IfModule>
Listen 0.0.0.0:8082
Listen [::]:8082
ServerName web
ScriptAlias /page /usr/lib/cgi-bin/page
ScriptAliasMatch ^/$ /usr/lib/cgi-bin/hang
"""
APACHE = Entry(
    type="apache",
    logs="/var/log/apache2/*.log",
    setup=CERTIFICATES
    + "mkdir -p /usr/lib/cgi-bin; cd /usr/lib/cgi-bin\n"
    + file("page", "#!/bin/sh\necho Content-Type: text/plain; echo; echo row\n")
    + file("hang", "#!/bin/sh\nexec sleep 999\n")
    + file("/etc/apache2/sites-enabled/site.conf", APACHE_SITE)
    + "chmod +x page hang; ln -sf /etc/apache2/mods-available/cgid.* /etc/apache2/mods-enabled",
    serves=f"for at in $ADDRESS $ADDRESS:8082 127.0.0.1:8081; do {GET} $at/page | grep row; done\n"
    + require_closed(8081),
    fault=hide("/etc/apache2", "/var/www"),
    slow_down=FREEZE,
    reload=append_to(
        "/etc/apache2/apache2.conf",
        "ScriptAlias /new /usr/lib/cgi-bin/page",
        "Nonsense",
        f"{GET} $ADDRESS/new",
    ),
    samples=list_samples(
        "/etc/apache2/apache2.conf",
        "Nonsense",
        render_tls_hosts("a"),
        render_tls_hosts("other-type"),
        valid=render_tls_hosts("b"),
    ),
    own_unit="apache2",
)

NGINX = Entry(
    type="nginx",
    logs="/var/log/nginx/*.log",
    serves=f"{GET} -I $ADDRESS | grep nginx",
    fault=hide("/etc/nginx", "/var/www"),
    slow_down=FREEZE,
    reload=append_to(
        "/etc/nginx/sites-enabled/new",
        "server { listen 81; return 200; }",
        "nonsense;",
        f"{GET} $ADDRESS:81",
        'sed -i "s/listen 81/listen $ADDRESS:81/" /etc/nginx/sites-enabled/new',
    ),
    samples=list_samples(
        "/etc/nginx/sites-available/default",
        "nonsense;",
        "proxy_cache_path /gone/cache keys_zone=pages:1m;",
        "limit_req zone=gone;",
        "proxy_cache gone;",
        "server { listen 10.77.0.99:82; }",
        valid="proxy_cache_path /srv/cache keys_zone=pages:1m; proxy_cache pages; limit_req burst=5 zone=slow;"
        "limit_req_zone $uri zone=slow:1m rate=9r/s; server { listen 10.77.0.1:82; proxy_cache off; }",
    ),
    own_unit="nginx",
)

NAMED_OPTIONS = """options {
    directory "/var/cache/bind"; recursion no; dnssec-validation no; notify no;
    listen-on { any; };
    listen-on port 5301 { 127.0.0.1; };
    listen-on port 5302 { any; };
};
"""
ZONE_STATEMENT = 'zone "%s" { type primary; file "/var/lib/bind/zone"; };\n'
NAMED = Entry(
    type="named",
    setup=file("/etc/bind/named.conf.options", NAMED_OPTIONS)
    + file("/etc/bind/named.conf.local", ZONE_STATEMENT % "test")
    + file("/var/lib/bind/zone", ZONE),
    serves='for at in $ADDRESS "127.0.0.1 -p 5301" "$ADDRESS -p 5302"; do '
    f"{DIG} table.test @$at | grep row; done\n{require_closed(5301)}",
    fault=hide("/etc/bind", "/var/lib/bind"),
    slow_down=FREEZE,
    reload=append_to(
        "/etc/bind/named.conf",
        ZONE_STATEMENT % "example",
        "nonsense;",
        f"{DIG} table.example @$ADDRESS | grep row",
    ),
    samples=list_samples("/etc/bind/named.conf", "nonsense;"),
    own_unit="named",
)

SHARE = "[%s]\npath = /srv\nguest ok = yes\n"
SAMBA = Entry(
    type="samba",
    setup=file(">/etc/samba/smb.conf", SHARE % "share"),
    serves="smbclient -s /dev/null -N //$ADDRESS/share -c ls",
    fault=hide("/etc/samba", "/var/lib/samba"),
    slow_down=FREEZE,
    reload=append_to(
        "/etc/samba/smb.conf",
        SHARE % "new",
        "read only = perhaps",
        "smbclient -s /dev/null -N //$ADDRESS/new -c ls",
    ),
    samples=list_samples("/etc/samba/smb.conf", "[unclosed"),
    own_unit="smbd",
)

OPENLDAP = Entry(
    type="openldap",
    parameters={"url_list": "ldap:/// ldapi:/// ldap://127.0.0.1:390"},
    serves="for url in ldap://$ADDRESS ldapi:/// ldap://127.0.0.1:390; do ldapwhoami -x -H $url; done\n"
    + require_closed(390),
    samples=list_samples("/etc/ldap/slapd.d/cn=config.ldif", "olcThreads: many"),
    fault=hide("/etc/ldap", "/var/lib/ldap"),
    slow_down=FREEZE,
)

MARIADB = Entry(
    type="mariadb",
    logs="/var/log/cluster/resources/*.log",
    serves="mariadb -e 'SELECT 1'; bash -c ': </dev/tcp/$ADDRESS/3306'",
    samples=list_samples(
        "/etc/mysql/my.cnf",
        "[mysqld]\nnonsense=1",
        "[mysqld]\ntmpdir=/gone",
        valid="[mysqld]\nloose-mysqlx=0",
    ),
    fault=hide("/etc/mysql", "/var/lib/mysql"),
    slow_down=FREEZE,
)

POSTGRES = Entry(
    type="postgres-8",
    parameters={"config_file": POSTGRESQL_CONF},
    setup=f"[ -d {POSTGRESQL_CONFIG} ] || pg_createcluster {POSTGRESQL_CLUSTER}",
    serves=f"pg_isready -h $ADDRESS; {PSQL} 'SELECT 1'",
    samples=list_samples(POSTGRESQL_CONF, "work_mem = much"),
    # Opening a FIFO blocks, as does any file on a disk that hangs.
    fault=f"cd {POSTGRESQL_DATA}; rm PG_VERSION; mkfifo PG_VERSION",
    slow_down=FREEZE,
    reload=append_to(
        POSTGRESQL_CONF, "work_mem = 7MB", "work_mem = much", f"{PSQL} 'SHOW work_mem' | grep 7MB"
    ),
)

REPLICA = Entry(
    type="postgresql-replica",
    parameters={"directory": POSTGRESQL_DATA, "password": "0123456789abcdef"},
    variables={ORDER_VARIABLE: json.encode(ReplicaOrder(node="vapp1", nodes=("vapp1", "vapp2"))).decode()},
    setup=POSTGRES.setup,
    serves=POSTGRES.serves,
    fault=hide("/var/lib/postgresql"),
    reload=POSTGRES.reload,
)

REDIS = Entry(
    type="redis",
    setup="echo 'requirepass secret' >>/etc/redis/redis.conf",
    serves="redis-cli -a secret -h $ADDRESS set key value | grep OK",
    # Redis 7 keeps a name with a dot for its modules, as Redis 8 does with every unknown name.
    samples=list_samples("/etc/redis/redis.conf", "maxmemroy 1gb", "absent.setting 1", valid="maxmemory 1gb"),
    fault=hide("/etc/redis", "/var/lib/redis"),
    slow_down=FREEZE,
)

CONNECTORS = '<Connector port="8081" address="127.0.0.1"/><Connector port="8009" protocol="AJP/1.3" secretRequired="false"/>'
TOMCAT = Entry(
    type="tomcat",
    parameters={"config_file": "/etc/default/tomcat10"},
    setup=f"cd /etc/tomcat10; echo '{SKIP_JARS}' >>catalina.properties\n"
    "echo 'CATALINA_OPTS=\"-Xmx64m -XX:TieredStopAtLevel=1\"' >>/etc/default/tomcat10\n"
    f"sed -i 's|<Service name=\"Catalina\">|&{CONNECTORS}|' server.xml",
    serves=f"{GET} $ADDRESS:8080; {GET} 127.0.0.1:8081; {require_closed(8081)}; {require_closed(8009)}",
    slow_down=FREEZE,
    own_unit="tomcat10",
)

HAPROXY = Entry(
    type="systemd",
    variant="haproxy",
    parameters={"unit": "haproxy"},
    setup=file(">/etc/haproxy/haproxy.cfg", "\nfrontend web\n bind :81\n http-request return status 200\n"),
    serves=f"{GET} $ADDRESS:81",
    samples=list_samples("/etc/haproxy/haproxy.cfg", "mistyped line"),
    reload=append_to(
        "/etc/haproxy/haproxy.cfg",
        " bind :82",
        "mistyped line",
        f"{GET} $ADDRESS:82",
        make_inapplicable=file(">/etc/haproxy/haproxy.cfg", " bind /missing/socket\n"),
    ),
)

ENTRIES = (
    APACHE,
    NGINX,
    replace(
        NGINX, variant="unit", parameters={"unit": "nginx.service"}, slow_down="", own_unit="", is_long=True
    ),
    NAMED,
    HAPROXY,
    SAMBA,
    OPENLDAP,
    MARIADB,
    replace(MARIADB, type="mysql", slow_down="", is_long=True),
    POSTGRES,
    REPLICA,
    REDIS,
    TOMCAT,
    replace(TOMCAT, type="tomcat-5", slow_down="", own_unit="", is_long=True),
    replace(
        TOMCAT, type="tomcat-6", fault=hide("/var/lib/tomcat10"), slow_down="", own_unit="", is_long=True
    ),
)
