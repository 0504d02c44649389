"""The code that other programs' interpreters load works on the distribution's Python."""

import ast
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SYSTEM_PYTHON = "/usr/bin/python3"
OLDEST = (3, 9)  # RHEL 9's
LOAD_PLUGINS = """
import pkgutil, sys
from ansible_collections.standfast.ha import plugins
for kind in sys.argv[1:]:
    package = __import__(f"{plugins.__name__}.{kind}", fromlist=["*"])
    for module in pkgutil.iter_modules(package.__path__):
        print(__import__(f"{package.__name__}.{module.name}", fromlist=["*"]).__name__)
"""


@pytest.mark.parametrize(
    "pattern",
    ["src/standfast/client/**/*.py", "ansible/plugins/**/*.py", "src/**/attributes/pacemaker_client.py"],
)
def test_syntax_is_that_of_the_oldest_python(pattern: str) -> None:
    files = list(ROOT.glob(pattern))
    assert [ast.parse(file.read_text(), file, feature_version=OLDEST) for file in files]


@pytest.mark.system
def test_client_loads_without_other_packages() -> None:
    program = f"import sys; sys.path.append('{ROOT}/src'); from standfast.client import Client; Client()"
    subprocess.run((SYSTEM_PYTHON, "-BIS", "-c", program), check=True)


@pytest.mark.system
@pytest.mark.skipif(
    not Path("/usr/lib/python3/dist-packages/ansible").exists(),
    reason="the package ansible-core is not installed",
)
def test_ansible_plugins_load(tmp_path: Path) -> None:
    collection = tmp_path / "ansible_collections/standfast/ha"
    collection.parent.mkdir(parents=True)
    collection.symlink_to(ROOT / "ansible")
    kinds = [path.name for path in (ROOT / "ansible/plugins").iterdir() if path.is_dir()]
    loaded = subprocess.check_output(
        (SYSTEM_PYTHON, "-BE", "-c", LOAD_PLUGINS, *kinds), cwd=tmp_path, text=True
    )
    assert len(loaded.split()) == len(list(ROOT.glob("ansible/plugins/*/*.py")))
