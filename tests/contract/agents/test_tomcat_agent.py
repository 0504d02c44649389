"""tomcat with the real program, in a network of its own."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import Bench

DEBIANS = Path("/etc/tomcat10")
CONNECTOR = '<Connector port="8080" protocol="HTTP/1.1"'
AJP = '<Connector port="79" address="0.0.0.0" protocol="AJP/1.3" secretRequired="false"/>'
SKIP = "tomcat.util.scan.StandardJarScanFilter.jarsToSkip=*.jar\n"  # to look into them takes longer than all the rest
OWN = ("unshare", "--net", "sh", "-ec", 'ip link set lo up; exec "$0" "$@"')
FETCH = "import sys, urllib.request as r; print(r.urlopen(f'http://{sys.argv[1]}/page', timeout=60).read().decode())"

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make networks"),
    pytest.mark.skipif(not DEBIANS.is_dir(), reason="tomcat10 is not installed"),
]


@pytest.fixture(name="apart", scope="module")
def _apart() -> Iterator[ForkServer]:
    with fork_server(OWN) as server:
        yield server


@pytest.fixture(name="bench")
def _bench(apart: ForkServer) -> Iterator[Bench]:
    """A folder that the user tomcat can reach, with a page, and Debian's configuration at port 80."""
    folder = Path(tempfile.mkdtemp(prefix="sf-tomcat-", dir="/tmp"))
    folder.chmod(0o777)
    bench = Bench(folder, apart)
    base = folder / "base"
    (base / "webapps/ROOT").mkdir(parents=True)
    (base / "webapps/ROOT/page").write_text("row")
    subprocess.run(["cp", "-a", str(DEBIANS), str(base / "conf")], check=True, timeout=60)
    with (base / "conf/catalina.properties").open("a") as properties:
        properties.write(SKIP)
    written = (base / "conf/server.xml").read_text()
    assert CONNECTOR in written
    (base / "conf/server.xml").write_text(written.replace(CONNECTOR, AJP + CONNECTOR.replace("8080", "80")))
    yield bench
    for name in ("shop", "other", "third"):
        bench.agent("tomcat", "stop", name=name)
    shutil.rmtree(folder)


def test_several_listen_at_the_addresses_of_their_services(bench: Bench, apart: ForkServer) -> None:
    def page(address: str) -> str:
        words = ("nsenter", "--target", str(apart.process.pid), "--net", sys.executable, "-c", FETCH, address)
        return subprocess.run(words, capture_output=True, text=True, timeout=100, check=False).stdout.strip()

    def tomcat(name: str, addresses: str, operation: str) -> tuple[int | None, str]:
        bench.addresses = addresses
        options = f"-Xmx64m -XX:TieredStopAtLevel=1 -Dhosts=a|b -Dword=$(touch${{IFS}}{bench.folder}/met)"
        base, file = f"{bench.folder}/base", "/etc/default/tomcat10"
        return bench.agent(
            "tomcat", operation, 10, name=name, catalina_base=base, config_file=file, catalina_options=options
        )

    assert tomcat("shop", "127.0.0.2 127.0.0.3", "start")[0] == 0
    assert tomcat("other", "127.0.0.4", "start")[0] == 0
    assert [page(f"127.0.0.{last}") for last in range(1, 5)] == ["", "row", "row", "row"]
    assert tomcat("shop", "127.0.0.2 127.0.0.3", "status") == (0, "")
    printed = (bench.folder / "run/standfast/output/tomcat%3Ashop").read_text()
    assert "Server startup in" in printed
    assert not [word for word in ("SEVERE", "Invalid message", "Error parsing") if word in printed]
    assert not (bench.folder / "met").exists()
    work = bench.folder / "run/standfast/applications/tomcat.shop/work"
    assert work.resolve().is_relative_to(bench.folder / "var/lib")

    status, text = tomcat("third", "127.0.0.4", "start")
    reason = "exited during startup: Caused by: java.net.BindException: Address already in use\n"
    assert (status, text.endswith(reason)) == (1, True)
    assert tomcat("shop", "", "stop") == (0, "")
    assert (page("127.0.0.2"), page("127.0.0.4")) == ("", "row")
