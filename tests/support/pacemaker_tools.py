"""Pacemaker's command-line tools, pcs and crmsh, for work on CIB files without a cluster.

The Debian packages are unpacked into the virtual environment on first use. They are not installed, because
other tests depend on the host not having Pacemaker. `python -m tests.support.pacemaker_tools` prints the directory
of the programs. pcs and crmsh look for resource and fence agents on the host, which has them in the extended
tier; for other agents, use `pcs --force`.
"""

import fcntl
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

PACKAGES = ("pacemaker", "pacemaker-cli-utils", "pacemaker-common", "pcs", "crmsh")
"""pcs and crmsh read the metadata of the daemons in `pacemaker`."""

_TOOLS = (
    *("cibadmin", "crm_attribute", "crm_diff", "crm_mon", "crm_node", "crm_resource", "crm_rule"),
    *("crm_shadow", "crm_simulate", "crm_verify", "crmadmin", "iso8601", "pacemakerd", "stonith_admin"),
)
_DAEMONS = ("pacemaker-based", "pacemaker-controld", "pacemaker-fenced", "pacemaker-schedulerd")
_ONLY_FOR_PCSD = re.compile(r"ruby|puma|rake")
_CRM_CONF = """\
[path]
sharedir = {root}/usr/share/crmsh
cache = {root}/var/cache/crm
crm_dtd_dir = {root}/usr/share/pacemaker
crm_daemon_dir = {programs}
ocf_root = /usr/lib/ocf
"""


def provide_tools(directory: Path = Path(sys.prefix) / "pacemaker-tools") -> Path:
    """Return a directory of programs such as crm_simulate, pcs and crm. Unpack them if necessary."""
    directory.mkdir(exist_ok=True)
    programs = directory / "bin"
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "complete").exists():
            for leftover in (directory / "root", programs):
                shutil.rmtree(leftover, ignore_errors=True)
            _unpack_packages(directory / "root")
            _write_wrappers(directory / "root", programs)
            (directory / "complete").touch()
    return programs


def build_environment() -> dict[str, str]:
    """Return this process's environment with the tools first in PATH."""
    return os.environ | {"PATH": f"{provide_tools()}:{os.environ['PATH']}"}


def create_cib(path: Path, nodes: list[str], commands: str) -> Path:
    """Write a CIB with these nodes, and apply the commands as `change_cib` does."""
    listed = "".join(f'<node id="{number}" uname="{name}"/>' for number, name in enumerate(nodes, 1))
    path.write_text(
        _run(provide_tools() / "cibadmin", "--empty").replace("<nodes/>", f"<nodes>{listed}</nodes>")
    )
    return change_cib(path, commands)


def change_cib(path: Path, commands: str) -> Path:
    """Change a CIB file with pcs commands, one per line and without the word "pcs"."""
    for line in filter(str.strip, commands.splitlines()):
        _run(provide_tools() / "pcs", "-f", path, *shlex.split(line))
    return path


def _run(*words: str | Path, cwd: Path | None = None) -> str:
    done = subprocess.run(words, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{shlex.join(map(str, words))}\n{done.stdout}{done.stderr}"
    return done.stdout


def _unpack_packages(root: Path) -> None:
    """Unpack PACKAGES and those of their dependencies that the host lacks."""
    root.mkdir()
    plan = _run("apt-get", "--simulate", "--no-install-recommends", "install", *PACKAGES).splitlines()
    missing = {row.split()[1] for row in plan if row.startswith("Inst ")}
    _run("apt-get", "download", *PACKAGES, *(n for n in missing if not _ONLY_FOR_PCSD.search(n)), cwd=root)
    for package in root.glob("*.deb"):
        _run("dpkg-deb", "--extract", package, root)
        package.unlink()


def _write_wrappers(root: Path, programs: Path) -> None:
    """Write a script for each program that points it at the unpacked libraries, schemas and programs."""
    modules = root / "usr/lib/python3/dist-packages"
    settings = modules / "pcs/settings.py"
    text = re.sub(r'"/usr/(sbin|lib/pacemaker)\b', f'"{programs}', settings.read_text())
    settings.write_text(re.sub(r'"(/usr/share/(pcs|pacemaker)\b)', rf'"{root}\1', text))
    log = modules / "crmsh/log.py"  # writes to a fixed path, and gives the file to Pacemaker's user
    text = re.sub(r"shutil\.chown\(.*", "pass", log.read_text())
    log.write_text(text.replace("/var/log/crmsh/", f"{root}/"))
    (root / "crm.conf").write_text(_CRM_CONF.format(root=root, programs=programs))
    variables = {
        "LD_LIBRARY_PATH": ":".join(sorted({str(file.parent) for file in root.rglob("lib*.so.*")})),
        "PCMK_schema_directory": root / "usr/share/pacemaker",
        "CIB_shadow_dir": root,
        "PYTHONPATH": modules,
        "CRM_CONFIG_FILE": root / "crm.conf",
    }
    exports = " ".join(f"{name}={shlex.quote(str(value))}" for name, value in variables.items())
    commands = {name: [root / "usr/sbin" / name] for name in _TOOLS}
    commands |= {name: [root / "usr/lib/pacemaker" / name] for name in _DAEMONS}
    commands |= {name: ["/usr/bin/python3", root / "usr/sbin" / name] for name in ("pcs", "crm")}
    programs.mkdir()
    for name, command in commands.items():
        (programs / name).write_text(
            f'#!/bin/sh\nexport {exports} PATH={shlex.quote(str(programs))}:"$PATH"\n'
            f'exec {shlex.join(map(str, command))} "$@"\n'
        )
        (programs / name).chmod(0o755)


if __name__ == "__main__":
    print(provide_tools())
