"""Checks that programs can be executed: scripts, commands, third-party agents, and what each of them loads."""

import os
import re
import shlex
import shutil
import signal
import stat
import subprocess
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path

from standfast.agents.readiness.inspection import SYSTEM_DIRECTORIES, Account, Inspection, get_mount_point
from standfast.agents.readiness.served_data import check_process_directories
from standfast.conf.redact import redact_agent_output
from standfast.linux.distribution import suggest_install
from standfast.linux.programs import FULL_PATH, RunOptions, run_program
from standfast.resources import ocf_agents
from standfast.resources.agent_call import NOT_INSTALLED, UNIMPLEMENTED
from standfast.this_machine.process_settings import parse_environment_file, parse_variables
from standfast.this_machine.site_environment import locate_site_environment, read_site_environment

ELF_MAGIC = b"\x7fELF"

_DIGEST_BYTES = 1024 * 1024  # a compiled program has its build ID there
_HEAD_BYTES = 64 * 1024
_INTERPRETERS_MAX = 4  # nested ones, as in execve(2)
_INTERPRETER = re.compile(r"(perl|python|ruby|php|node|nodejs|java|(ba|da|k|z)?sh)[\d.]*")
_MISSING_LIBRARY = re.compile(r"(\S+) => not found|version `(\S+)' not found|shared libraries: (\S+):")
_CONFIG_SUFFIXES = (".conf", ".cfg", ".cnf", ".ini", ".json", ".toml", ".xml", ".yaml", ".yml")
_CONFIG_OPTION = re.compile(r"-c|--?(conf|config|config[-._]?file|defaults-file)")
# A shell never parses what follows an exit, and these commands change its grammar.
_UNPARSABLE_SCRIPT = re.compile(rb"^(exit|exec)\b.*\n\s*\S|\b(alias|shopt) ", re.MULTILINE)
# Such a failure of validate-all says nothing about the node: the action is unsupported, or needs a running clone.
_INCONCLUSIVE = re.compile(r"usage|clone|master|promot|notif|meta|crm|attrd", re.IGNORECASE)


def run_query(
    words: Sequence[str],
    account: Account = None,
    *,
    variables: Mapping[str, str] | None = None,
    stdin: bytes = b"",
    cwd: str = "/",
) -> subprocess.CompletedProcess[str]:
    """Run a program that changes nothing. It stays in the worker's process group, which is killed on a timeout."""
    if account is not None and account.pw_uid != os.geteuid() == 0:
        words = ("setpriv", f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}", "--init-groups", *words)
    options: RunOptions = {
        "env": {"PATH": os.environ["PATH"], **(variables or {})},
        "stdin": stdin,
        "cwd": cwd,
    }
    done = run_program(words, timeout_s=None, **options)
    if done.returncode in {-signal.SIGKILL, -signal.SIGTERM}:  # as by a forced unmount; this is no verdict
        raise ChildProcessError(f"{words[0]} was killed")
    return done


def read_head(path: str) -> bytes:
    """Return the beginning of a program."""
    with Path(path).open("rb") as file:
        return file.read(_HEAD_BYTES)


def require_installed(check: Inspection, package: str, *names: str) -> str:
    """Return the first of these programs that is installed, or "" after recording why it cannot be run."""
    for name in names:
        if path := check.batch.look_up(shutil.which, name):
            return path if require_program(check, path) else ""
    check.report_fault(f"{names[0]} is not installed", suggest_install(package, "install it: "))
    return ""


def require_program(
    check: Inspection, path: str, account: Account = None, *, has_own_paths: bool = False, depth: int = 0
) -> bool:
    """Check that a user can execute a file. With `has_own_paths`, it may get another PATH or LD_LIBRARY_PATH."""
    if not (mode := check.require_path(path, "install it", is_program=True)):
        return False
    if not stat.S_ISREG(mode):
        check.report_fault(f"{path} is not a regular file", "install the program again")
    elif not mode & 0o111:
        check.report_fault(f"{path} is not executable", f"run: chmod +x {shlex.quote(path)}")
    elif os.statvfs(path).f_flag & os.ST_NOEXEC:
        check.report_fault(f"{path} is on a file system that is mounted noexec", "remount it with exec")
    elif not (head := read_head(path)):
        check.report_fault(f"{path} is empty", "install it again")
    elif check.require_access(path, account, os.X_OK):
        if head.startswith(ELF_MAGIC):
            return has_own_paths or _require_libraries(check, path, account)
        if not head.startswith(b"#!") or depth == _INTERPRETERS_MAX:
            return True
        interpreter = _find_interpreter(check, path, head, has_own_paths=has_own_paths)
        return bool(interpreter) and (
            require_program(check, interpreter, account, has_own_paths=has_own_paths, depth=depth + 1)
            and check.require_access(path, account, os.R_OK)
            and _require_shell_syntax(check, path, interpreter, head)
        )
    return False


def require_command(
    check: Inspection, words: Sequence[str], account: Account, *, has_own_paths: bool = False
) -> None:
    """Check a command's program, the script that an interpreter is given, and the configuration files it names."""
    if require_program(check, words[0], account, has_own_paths=has_own_paths):
        _record_own_program(check, words[0])
    if _INTERPRETER.fullmatch(Path(words[0]).name):
        script = next((word for word in words[1:] if word not in {"-u", "-B", "-jar"}), "")
        if script.startswith("/") and "$" not in script and check.require_path(script, is_program=True):
            check.require_access(script, account, os.R_OK)
            _record_own_program(check, script)
    for before, word in pairwise(words):
        option, _, file = word.partition("=") if word.startswith("-") else (before, "", word)
        is_config = re.fullmatch(r"/[\w./@+-]+", file) and file.endswith(_CONFIG_SUFFIXES)
        if is_config and (file.startswith("/etc/") or _CONFIG_OPTION.fullmatch(option)):
            check.read_config(file, account)


def _record_own_program(check: Inspection, path: str) -> None:
    """Record a digest of a program that no package manager keeps equal on the nodes. Only its beginning is read."""
    real = os.path.realpath(path)
    is_packaged = real.startswith(SYSTEM_DIRECTORIES) and not real.startswith("/usr/local/")
    if not is_packaged and Path(real).is_file():
        with Path(real).open("rb") as file:
            check.record_digest(path, b"%d %b" % (os.fstat(file.fileno()).st_size, file.read(_DIGEST_BYTES)))


def require_kernel_module(check: Inspection, name: str, feature: str) -> None:
    """Check that a module is loaded or can be loaded."""
    if Path("/sys/module", name).exists():
        return
    if not shutil.which("modprobe") or not any(Path("/lib/modules").glob("*")):  # as in a container
        check.report_unknown(f"the kernel's support for {feature} cannot be checked")
    elif check.batch.look_up(run_query, ("modprobe", "--dry-run", "--", name)).returncode:
        check.report_fault(f"the running kernel does not support {feature}", "install its modules")


def check_script(check: Inspection) -> None:
    """Check an init script, and the program that it names as its DAEMON."""
    if require_program(check, path := check.get("file")):
        text = os.fsdecode(read_head(path))
        daemon = re.search(r"""^DAEMON=["']?(/[\w./+-]+)["']?$""", text, re.MULTILINE)
        defaults = Path("/etc/default", Path(path).name)
        if (
            daemon
            and (text + (os.fsdecode(read_head(str(defaults))) if defaults.is_file() else "")).count(
                "DAEMON="
            )
            == 1
        ):
            check.require_path(daemon[1], "install it", is_program=True)


def check_command(check: Inspection) -> None:
    """Check a `process` or `cron` resource."""
    account = check.require_user(check.get("user"))
    variables = parse_variables(check.get("environment"))
    text = check.read_config(file) if (file := check.get("environment_file")) else ""
    try:
        variables |= parse_environment_file(os.fsencode(text or ""))
    except ValueError as error:
        check.report_fault(f"{file} is not valid: {error}", "correct it")
    has_own_paths = text is None or not variables.keys().isdisjoint(("PATH", "LD_LIBRARY_PATH"))
    require_command(check, words := shlex.split(check.get("command")), account, has_own_paths=has_own_paths)
    if directory := check.get("directory"):
        check.require_directory(directory)
    if check.resource.type == "process":  # a job is also given the directories of others, as for a backup
        values = (directory, *(word.rpartition("=")[2] for word in words[1:]), *variables.values())
        check_process_directories(check, values, account)


def check_external_agent(check: Inspection) -> None:
    """Check that a third-party agent can be executed and, on request, that an OCF agent accepts the resource."""
    resource, request = check.resource, check.batch.request
    is_wanted = request.runs_validate_all and resource.type.startswith(ocf_agents.PREFIX)
    if not require_program(check, resource.agent) or not is_wanted:
        return
    site = read_site_environment(locate_site_environment(request.prefix))
    pacemaker = ocf_agents.build_pacemaker_environment(
        resource.type,
        "validate-all",
        timeout_s=int(request.service_timeout_s),
        interval_s=0,
        nodename=os.uname().nodename,
    )
    variables = {
        **check.build_agent_environment(),
        "PATH": f"{request.path}:{ocf_agents.LOCAL_PATH}",
        **dict((*site, *pacemaker)),
        "OCF_ROOT": resource.agent_directory,
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESOURCE_TYPE": ocf_agents.strip_provider(resource.type),
        "OCF_CHECK_LEVEL": "10",  # include the checks of the local host
    }
    done = run_query((resource.agent, "validate-all"), variables=variables)
    if done.returncode in {0, UNIMPLEMENTED}:
        return
    output = redact_agent_output(done.stdout + done.stderr, site, "").strip()
    reason = re.search(r"^ocf-exit-reason:(.*)", output, re.MULTILINE)
    last = reason[1] if reason else output.rpartition("\n")[2].rpartition("ERROR: ")[2]
    cause = (
        f"validate-all of {resource.type}:{resource.name} returned {done.returncode}{last and f': {last}'}"
    )
    harmless = {"service", "ip"} if done.returncode == NOT_INSTALLED else {"service"}
    if _INCONCLUSIVE.search(output) or any(resource.type not in harmless for resource in check.earlier):
        check.report_unknown(cause)
    else:
        check.report_fault(cause, "install what the agent needs")


def _find_interpreter(check: Inspection, path: str, head: bytes, *, has_own_paths: bool) -> str:
    """Return the interpreter of a script, or "" if it is missing."""
    line = os.fsdecode(head[2:].partition(b"\n")[0])
    name, argument, *_ = (*line.split(), "", "")
    if line.endswith("\r"):
        check.report_fault(f"{path} has DOS line endings", "convert it with dos2unix")
        return ""
    if name.endswith("/env") and re.fullmatch(r"\w[\w.-]*", argument) and not has_own_paths:
        name = shutil.which(argument, path=f"{check.batch.request.path}:{FULL_PATH}") or argument
    if not name or check.defer_if_mounted(name):
        return ""
    if not Path(name).exists():
        provider = check.find_path_provider(name, is_program=True)
        check.report_fault(f"the interpreter {name} of {path} is missing", "install it", provider)
        return ""
    return name


def _require_shell_syntax(check: Inspection, path: str, interpreter: str, head: bytes) -> bool:
    is_shell = re.fullmatch(r"(/usr)?/bin/(ba|da)?sh", interpreter)
    if not is_shell or len(head) == _HEAD_BYTES or _UNPARSABLE_SCRIPT.search(head):
        return True
    if check.batch.look_up(_has_valid_shell_syntax, interpreter, head):
        return True
    check.report_fault(f"{path} has a syntax error", f"see: {interpreter} -n {shlex.quote(path)}")
    return False


def _has_valid_shell_syntax(shell: str, script: bytes) -> bool:
    options = ("-O", "extglob") if shell.endswith("bash") else ()
    return "syntax error" not in run_query((shell, *options, "-n"), stdin=script).stderr.lower()


def _require_libraries(check: Inspection, path: str, account: Account) -> bool:
    if not (missing := check.batch.look_up(_find_missing_library, path, account)):
        return True
    mounts = (f"{resource.type}:{resource.name}" for resource in check.earlier if get_mount_point(resource))
    is_packaged = path.startswith(SYSTEM_DIRECTORIES) and not path.startswith("/usr/local/")
    check.report_fault(
        f"the library {missing} of {path} is missing", "install it", "" if is_packaged else next(mounts, "")
    )
    return False


def _find_missing_library(path: str, account: Account) -> str:
    """Return a library that the loader cannot find. The real path matters, because of $ORIGIN in search paths."""
    if not shutil.which("ldd"):
        return ""
    done = run_query(("ldd", os.path.realpath(path)), account)
    found = _MISSING_LIBRARY.search(done.stdout + done.stderr)
    return found[found.lastindex or 0] if found else ""
