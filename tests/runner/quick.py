"""./run quick: checks what a change touches, and tests it with whatever depends on it, nearest first, within a minute.

A change is what git sees: files that are not committed, and the commits since the branch left `main`; on a clean `main`, its
last commit. Lab tests and the other tiers are left to `./run test --all`.
"""

import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from tests.runner.failures import read_failures

ROOT = Path(__file__).resolve().parents[2]
WITHIN_S = 60.0
START_S = 3.0  # what pytest and its workers take before the first test
FIRST_BATCH = 12  # test files; what they take tells how many the next one may have
SHOWN = 8  # changed files that are named
PYTEST = (
    sys.executable,
    "-m",
    "pytest",
    "-q",
    "--no-header",
    "-n",
    "2",
    "--dist",
    "loadgroup",
    "-m",
    "not lab",
    "--tier=default",
)
NONE_CHOSEN = 5  # pytest's exit status if no test was selected

_FROM = re.compile(r"^[ \t]*from[ \t]+([\w.]+)[ \t]+import[ \t]+(\([^)]*\)|[^\n#]+)", re.MULTILINE)
_NAME = re.compile(r"(\w+)(?:\s+as\s+\w+)?")


def module_of(path: str) -> str:
    """Return the name by which a Python file of the checkout is imported."""
    return path.removeprefix("src/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def imports_of(text: str, modules: Collection[str]) -> set[str]:
    """Return which of these modules a source text imports, anywhere in it."""
    wanted = {
        name
        for origin, names in _FROM.findall(text)
        for name in (origin, *(f"{origin}.{name}" for name in _NAME.findall(names)))
    }
    return wanted.intersection(modules)


def distances(changed: Iterable[str], imports: Mapping[str, Collection[str]]) -> dict[str, int]:
    """Return how many imports away from a changed module each one is that depends on it."""
    importers: dict[str, list[str]] = {}
    for module, imported in imports.items():
        for other in imported:
            importers.setdefault(other, []).append(module)
    found = dict.fromkeys(changed, 0)
    row = list(found)
    for module in row:  # it grows while it is read
        for importer in importers.get(module, ()):
            if importer not in found:
                found[importer] = found[module] + 1
                row.append(importer)
    return found


def chosen_tests(changed: Collection[str], sources: Mapping[str, str]) -> list[str]:
    """Return the test files that depend on changed ones, nearest first; `sources` has the text of each Python file.

    Of other files, such as a page or a golden file, those depend that name it or its folder.
    """
    names = {module_of(path): path for path in sources}
    imports = {module: imports_of(sources[path], names.keys()) for module, path in names.items()}
    places = {
        place
        for path in changed
        if path not in sources
        for place in (path, str(Path(path).parent))
        if "/" in place
    }
    readers = (module for module, path in names.items() if any(place in sources[path] for place in places))
    below = tuple(path.removesuffix("conftest.py") for path in changed if Path(path).name == "conftest.py")
    readers = [*readers, *(module for module, path in names.items() if path.startswith(below))]
    away = distances([*(module_of(path) for path in changed if path in sources), *readers], imports)
    tests = [names[module] for module in away if Path(names[module]).name.startswith("test_")]
    return sorted(tests, key=lambda path: (away[module_of(path)], path))


def changed_files() -> list[str]:
    """Return the files of the change, including deleted ones."""
    base = "".join(_git("merge-base", "HEAD", "main")).strip() or "HEAD"
    new = _git("ls-files", "--others", "--exclude-standard", "-z")
    files = {*new, *_git("diff", "--name-only", "-z", base)} or {*_git("diff", "--name-only", "-z", "HEAD~1")}
    return sorted(files)


def _git(*words: str) -> list[str]:
    """Return what git lists; nothing where this is no checkout."""
    result = subprocess.run(["git", *words], cwd=ROOT, capture_output=True, check=False, text=True)
    return [line for line in result.stdout.split("\0") if line] if result.returncode == 0 else []


def _passes(command: Sequence[str]) -> bool:
    """Run a check, and show what it says only where it fails."""
    result = subprocess.run(command, cwd=ROOT, capture_output=True, check=False, text=True)
    if result.returncode:
        print(result.stdout + result.stderr)
    return result.returncode == 0


def run_tests_until(ends_at: float, files: list[str], root: Path, reports: Path) -> bool:
    """Run as many of the test files as the time allows, and return whether no test failed."""
    size = FIRST_BATCH
    while files and (began := time.monotonic()) + START_S < ends_at:
        shutil.rmtree(reports, ignore_errors=True)
        reports.mkdir(parents=True)
        with subprocess.Popen([*PYTEST, f"--report-directory={reports}", *files[:size]], cwd=root) as pytest:
            try:
                status = pytest.wait(ends_at - began)
            except subprocess.TimeoutExpired:
                status = None  # after an interrupt, pytest's status does not tell whether a test has failed
                pytest.send_signal(signal.SIGINT)
                pytest.wait()
        failures = read_failures(reports)
        for failure in failures:
            print(f"=== FAILED: {failure.test}\n{failure.explanation}")
        if failures or status not in {0, NONE_CHOSEN, None}:
            return False
        if status is None:
            break
        files = files[size:]
        each_s = max(time.monotonic() - began - START_S, 0.1) / size
        size = max(int((ends_at - time.monotonic() - START_S) / each_s), 1)
    if files:
        print(f"quick: out of time; {len(files)} affected test files were not run; use ./run test --all")
    return True


def main() -> int:
    """Check and test the change. The argument is the directory for the logs of failures."""
    ends_at = time.monotonic() + WITHIN_S
    changed = changed_files()
    if not changed:
        print("quick: nothing has changed")
        return 0
    print("quick:", *changed[:SHOWN], *([f"and {len(changed) - SHOWN} more"] if len(changed) > SHOWN else []))
    python = [path for path in changed if path.endswith(".py") and (ROOT / path).is_file()]
    checks = (
        ("ruff", "check", *python),
        ("ruff", "format", "--check", *python),
        ("mypy",),
        ("lint-imports",),
    )
    failed = [" ".join(words[:2]) for words in checks if python and not _passes(words)]
    listed = _git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.py")
    sources = {path: (ROOT / path).read_text(encoding="utf-8") for path in listed if (ROOT / path).is_file()}
    deleted = (path for path in changed if path.endswith(".py") and path not in sources)
    sources |= {path: "" for path in deleted if not Path(path).name.startswith("test_")}
    ends_at = max(ends_at, time.monotonic() + WITHIN_S / 2)  # slow checks must not replace the tests
    if not run_tests_until(ends_at, chosen_tests(changed, sources), ROOT, Path(sys.argv[1])):
        failed.append("tests")
    print(f"quick: failed: {', '.join(failed)}" if failed else "quick: passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
