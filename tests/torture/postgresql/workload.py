"""The configuration of a replicated PostgreSQL database with a virtual IP."""

import os
import re
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.torture.workload import Variant, Workload

from standfast.lab.layout import ISOLATED_NETWORK

ADDRESS = ISOLATED_NETWORK.service_address
HOME = Path("/var/lib/corosync/postgresql")  # below a directory that is private to each lab machine
SERVER_LOG = HOME.with_suffix(".log") / "server.log"  # not on the database's disk
STALL_TIMEOUT_S = 15


def find_bindir() -> Path | None:
    """Return POSTGRESQL_BINDIR, or the programs of the newest version that the distribution has installed."""
    if chosen := os.environ.get("POSTGRESQL_BINDIR"):
        return Path(chosen) if Path(chosen, "postgres").exists() else None
    servers = (
        *Path("/usr/lib/postgresql").glob("[0-9]*/bin/postgres"),
        *Path("/usr").glob("pgsql-[0-9]*/bin/postgres"),
    )
    return max(
        (one.parent for one in servers), key=lambda one: int(re.findall("[0-9]+", str(one))[0]), default=None
    )


class Settings(NamedTuple):
    """One version of the configuration. A change of `listen_addresses` restarts the copies."""

    policy: str
    sync_standbys: int = 1
    recovery: str = "relocate"
    listen_addresses: str = "*"

    def edit(self, rng: Random, nodes: int) -> Settings:
        """Return the settings with one of them changed."""
        choices = {
            "policy": ("degrade", "strict"),
            "sync_standbys": range(1, nodes),
            "recovery": ("relocate", "restart"),
            "listen_addresses": ("*", "0.0.0.0"),
        }
        edits = [{name: one} for name, all_ in choices.items() for one in all_ if one != getattr(self, name)]
        return self._replace(**rng.choice(edits))


class DatabaseWorkload(Workload):
    """The first version has no database service, so that the data can be created on a running node."""

    POST_JOIN_DELAY_S = 20

    def __init__(self, directory: Path, variant: Variant) -> None:
        super().__init__(directory, variant)
        directory.parent.chmod(0o711)  # the database's user writes the archive
        self.bindir = find_bindir()

    def create_services(self, rng: Random) -> None:
        return None

    def describe_services(self, services: Settings | None) -> str:
        return str(services or "no database")

    def render_services(self, services: Settings | None) -> str:
        if services is None:
            return ""
        limit = f' stall_timeout="{STALL_TIMEOUT_S}"' if self.variant.own_disks else ""
        return f"""<clone primaries="1" replication="{services.policy}" sync_standbys="{services.sync_standbys}">
<service name="db" recovery="{services.recovery}">
<postgresql-replica name="db" directory="{HOME}/data" password="torture-test-password"
  listen_addresses="{services.listen_addresses}" bindir="{self.bindir}"{limit}/>
</service></clone>
<service name="db-ip">
<colocate service="db" role="primary"/><after service="db" role="primary"/><ip address="{ADDRESS}"/>
</service>"""
