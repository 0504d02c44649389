"""The shop of "A web application on three plain machines", as it runs before there is a cluster, and its client.

Each request stores a number as an upload, in Redis and in PostgreSQL. The scripts get the version of PostgreSQL in $PG.
"""

import ssl
from pathlib import Path
from socket import socket

from tests.manual.pages import read_example
from tests.scorecard import protocols

ADDRESS = "10.1.4.150"
ISSUE_CERTIFICATE = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN={} "
    "-keyout /etc/ssl/private/shop.key -out /etc/ssl/shop.pem 2>&1"
)
_APPLICATION = """
import glob, http.server, socket

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        number = int(self.path[1:])
        with open(str(number), "w") as upload:
            upload.write(str(number))
        with socket.create_connection(("127.0.0.1", 6379), 1) as redis:
            members = store_in_redis(redis, number)
        with socket.create_connection(("10.1.4.151", 5432), 1) as database:
            rows = store_in_postgresql(database, number)
        text = f"{socket.gethostname()} {len(glob.glob('*'))} {members} {rows}"
        self.wfile.write(f"HTTP/1.0 200 OK\\r\\n\\r\\n{text}".encode())

    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n")

http.server.ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
"""
# A machine of the lab has no user namespaces, which Debian's unit for Redis asks for.
INSTALL = f"""
cat >/usr/local/lib/shop.py <<'END'
{Path(protocols.__file__).read_text()}{_APPLICATION}END
cat >/etc/systemd/system/shop.service <<END
[Service]
ExecStart=/usr/bin/python3 -IS /usr/local/lib/shop.py
User=www-data
StateDirectory=shop
WorkingDirectory=/var/lib/shop
[Install]
WantedBy=multi-user.target
END
echo '#!/bin/sh' | install /dev/stdin /usr/local/bin/shop-report
printf '[Service]\\nPrivateUsers=no\\n' | install -Dm644 /dev/stdin /etc/systemd/system/redis-server.service.d/lab.conf
systemctl daemon-reload
pg_dropcluster $PG main; pg_createcluster $PG main --locale C -- --no-sync
echo 'host all postgres samenet trust' >>/etc/postgresql/$PG/main/pg_hba.conf
systemctl enable --now postgresql postgresql@$PG-main redis-server nginx
if [ $(hostname) = vapp1 ]; then
    {ISSUE_CERTIFICATE.format("first")}
    cat >/etc/nginx/sites-enabled/shop <<END
server {{
    listen 443 ssl;
    ssl_certificate /etc/ssl/shop.pem;
    ssl_certificate_key /etc/ssl/private/shop.key;
    location / {{ proxy_pass http://127.0.0.1:8000; }}
}}
END
    systemctl reload nginx; systemctl enable --now shop
    runuser -u postgres -- psql -c 'create table numbers (n int primary key); insert into numbers values (0)'
    runuser -u www-data -- sh -c 'printf 0 >/var/lib/shop/0'
    redis-cli sadd numbers 0
fi
"""


def read_commands(*examples: str) -> str:
    """Return a script with the guide's commands. Only the adoption asks a question, which is answered with yes."""
    lines = "\n".join(map(read_example, examples)).replace("\\\n", "").splitlines()
    return "\n".join(line + " --yes" * ("service adopt" in line) for line in lines if line)


def store_in_shop(server: socket, number: int) -> int:
    """Return the number of rows, which is the only store that a failure must not shorten."""
    with _UNVERIFIED.wrap_socket(server) as secure, secure.makefile("rb") as reply:
        secure.sendall(b"POST /%d HTTP/1.0\r\nContent-Length: 0\r\n\r\n" % number)
        text = reply.read()
    if text[9:12] != b"200":
        raise ConnectionError("the shop has not served the request")
    return int(text.split()[-1])


_UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_UNVERIFIED.check_hostname, _UNVERIFIED.verify_mode = False, ssl.CERT_NONE
