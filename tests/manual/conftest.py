"""The manual pages and completions of this release, made once as a package has them."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="session")
def share(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("share")
    subprocess.run(
        [sys.executable, "-m", "standfast.devtools.manual", ROOT / "docs", folder, "1.2.3"],
        check=True,
        timeout=300,
    )
    return folder
