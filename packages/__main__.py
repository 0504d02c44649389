"""`./run package [NAME...]`: builds the .deb, the .rpm or both in dist/."""

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace
from rattler.exceptions import InstallerError

from packages import deb, rpm
from packages.contents import lay_out, make_wheel
from packages.repository import find_signing_keys, publish_package
from packages.targets import MACHINES, TARGETS, Form, Target

ROOT = Path(__file__).resolve().parents[1]


def main() -> int:
    """Make what the arguments name."""
    parser = argparse.ArgumentParser(
        prog="./run package", description="Make packages for distributions, in dist/."
    )
    names = [target.form.value for target in TARGETS]
    parser.add_argument("name", nargs="*", metavar="NAME", help=f"{' or '.join(names)} (default: both)")
    parser.add_argument(
        "--arch", choices=MACHINES, default="amd64", help="the architecture of the nodes (default: amd64)"
    )
    parser.add_argument(
        "--into", type=Path, default=ROOT / "dist", metavar="FOLDER", help="another place than dist/"
    )
    parser.add_argument(
        "--sign",
        metavar="KEY",
        help="also write apt and dnf repositories to dist/repository, signed with this GnuPG key",
    )
    asked = parser.parse_args()
    if unknown := [name for name in asked.name if name not in names]:
        parser.error(f'there is no package format "{unknown[0]}"; choose among: {", ".join(names)}')
    targets = [
        replace(target, architecture=asked.arch)
        for target in TARGETS
        if not asked.name or target.form in asked.name
    ]
    try:
        keys = [] if asked.sign is None else find_signing_keys(asked.sign)
        if asked.sign is not None and len(keys) != 1:
            parser.error(
                f'--sign "{asked.sign}" matches {len(keys)} keys that can sign; '
                "give one fingerprint from: gpg --list-secret-keys"
            )
        into = asked.into.resolve()
        into.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="standfast-package-") as scratch:
            for target, package in _build_packages(targets, Path(scratch), into):
                if keys:
                    _say(f"the repository {into / 'repository' / target.form}")
                    publish_package(package, target, into / "repository", keys[0])
                print(package, flush=True)
    except subprocess.CalledProcessError as failure:
        words = (
            failure.cmd[failure.cmd.index("-m") + 1 :] if failure.cmd[0] == sys.executable else failure.cmd
        )
        print(f"run: {words[0]} failed; fix the error above and try again", file=sys.stderr)
        return 1
    except InstallerError as failure:
        print(
            f"run: cannot download Python ({failure}); check that conda-forge is reachable", file=sys.stderr
        )
        return 1
    except OSError as failure:
        print(f"run: {failure.filename}: {failure.strerror}", file=sys.stderr)
        return 1
    return 0


def _build_packages(targets: list[Target], work: Path, into: Path) -> Iterator[tuple[Target, Path]]:
    _say("this release and its manual pages")
    wheel = make_wheel(ROOT, work)
    release = wheel.name.split("-")[1]
    manual = (sys.executable, "-m", "standfast.devtools.manual", ROOT / "docs", work / "share", release)
    subprocess.run(manual, check=True)
    for target in targets:
        _say(f"the .{target.form} package")
        folder = work / target.form
        lay_out(ROOT, target, work / "share", wheel, folder)
        build = deb.build if target.form is Form.DEB else rpm.build
        yield target, build(target, release, folder, into)


def _say(what: str) -> None:
    print(f"run: making {what}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main())
