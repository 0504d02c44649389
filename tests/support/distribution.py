"""What differs between the Debian releases on which the tests run."""

import platform
from pathlib import Path

DISTRIBUTION = f"debian{platform.freedesktop_os_release().get('VERSION_ID', '')}"

POSTGRESQL_VERSION = min(
    (int(path.parts[-3]) for path in Path("/usr/lib/postgresql").glob("[0-9][0-9]/bin/postgres")), default=15
)
"""The distribution's major version: the oldest installed one, because other repositories add newer ones."""

POSTGRESQL_BINDIR = f"/usr/lib/postgresql/{POSTGRESQL_VERSION}/bin"

# The instance that the package creates.
POSTGRESQL_CLUSTER = f"{POSTGRESQL_VERSION} main"  # as pg_ctlcluster and its siblings take it
POSTGRESQL_CONFIG = f"/etc/postgresql/{POSTGRESQL_VERSION}/main"
POSTGRESQL_DATA = f"/var/lib/postgresql/{POSTGRESQL_VERSION}/main"
POSTGRESQL_UNIT = f"postgresql@{POSTGRESQL_VERSION}-main.service"
