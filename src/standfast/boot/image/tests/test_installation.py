"""The copy of Standfast and of its Python that an image contains."""

import subprocess
from pathlib import Path

import pytest

from standfast.boot.image.installation import HOME, copy_files

SHOW_PATHS = """import ssl, sys, zoneinfo, standfast.cli.start as start
print(sys.base_prefix, start.__file__, ssl.get_default_verify_paths().openssl_cafile, zoneinfo.TZPATH[0])
"""


@pytest.mark.system
def test_copy_needs_nothing_of_the_original_installation(tmp_path: Path) -> None:
    copy_files(tmp_path)
    home = tmp_path / HOME
    prefix, module, certificates, zones = subprocess.check_output(
        (home / "bin/python3", "-Ic", SHOW_PATHS), text=True
    ).split()
    assert (Path(prefix), Path(module).is_relative_to(home)) == (home, True)
    assert (certificates, zones) == (f"/{HOME}/ssl/cert.pem", f"/{HOME}/share/zoneinfo")
    assert [(tmp_path / path[1:]).is_symlink() for path in (certificates, zones)] == [True, True]
