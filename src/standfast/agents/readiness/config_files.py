"""Reads a server's configuration with its includes, and interprets the result of the server's syntax check."""

import glob
import os
import re
import shlex
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.agents.readiness.inspection import Account, Inspection

FILES_MAX = 2000  # of one configuration
EXPIRY_NOTICE_S = 14 * 86400

_GENERATED_CERTIFICATES = frozenset(("ssl-cert-snakeoil.pem", "localhost.crt"))  # each node has its own
# OpenSSL gives the last reason for a key of another algorithm.
_KEY_MISMATCHES = frozenset(("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"))
_PATH = re.compile(r"""(?<![\w.])/[^\s"'`;:,()]+""")
_LOCATIONS = (
    re.compile(r"line (?P<line>\d+) of (?P<file>/[^\s:]++)"),
    re.compile(r"""(?<![^\s"'])(?P<file>/[^\s"':]++)(?::|["':]? (?:at )?line:? )(?P<line>\d+)"""),
)
_MISSING_FILE = re.compile("no such file|does not exist|file not found", re.IGNORECASE)


class ConfigFiles(Struct):
    """The text of each file by its path, the main one first. `is_complete` is False if one is unavailable."""

    texts: dict[str, str]
    is_complete: bool = True

    def find_values(self, directive: str) -> list[str]:
        """Return the first value of each line that begins with a directive, which is a regular expression."""
        return [value for text in self.texts.values() for value in find_values(text, directive)]


def find_values(text: str, directive: str) -> list[str]:
    """Return the first value, without quotes, of each line `DIRECTIVE VALUE` or `DIRECTIVE = VALUE`."""
    pattern = rf"""(?im)^[ \t]*+(?:{directive})[ \t=]++(?:"([^"\n]*+)"|'([^'\n]*+)'|([^\s;]++))"""
    return ["".join(groups) for groups in re.findall(pattern, text)]


def choose_file(given: str, *usual: str) -> str:
    """Return a configured path. The default, which is the first of `usual`, stands for any of them, as in the agents."""
    return next((path for path in usual if given == usual[0] and Path(path).exists()), given)


def read_config_files(
    check: Inspection, main: str, include: str, *, base: str = "", account: Account = None, members: str = "*"
) -> ConfigFiles:
    """Read a file and what its `include` directives name, and record the digests.

    Names are relative to `base`, or else to the including file. `members` selects the files of an included directory.
    Whether a missing include is an error is left to the server's syntax check.
    """
    config, waiting = ConfigFiles({}), [main]
    while waiting and len(config.texts) < FILES_MAX:
        if (path := waiting.pop(0)) in config.texts:
            continue
        if (text := check.read_config(path, account)) is None:
            config.is_complete = False
            continue
        config.texts[path] = text
        for name in find_values(text, include):
            pattern = os.path.normpath(Path(base or Path(path).parent, name))
            if check.defer_if_mounted(pattern):
                config.is_complete = False
            elif "$" not in name and "%" not in name:
                waiting += _expand_include(
                    check, f"{pattern}/{members}" if Path(pattern).is_dir() else pattern
                )
    if waiting:
        check.report_unknown(f"only {FILES_MAX} of the files that {main} includes were read")
    return config


def report_invalid_config(
    check: Inspection, path: str, output: str, command: Sequence[str], context: str = ""
) -> None:
    """Record a failed syntax check. It is inconclusive if `output` or `context` names a path that appears later.

    Servers quote the text that they reject, and every user can read the status. The finding therefore has only the
    location of the error, and a `command` that prints the message.
    """
    named = [name.rstrip(".") for name in _PATH.findall(f"{output} {context}")]
    if any(map(check.defer_if_mounted, named)):
        return
    missing = [name for name in named if not os.access(name, os.F_OK)]
    cause = f"{path} is not valid{_describe_error_location(path, output, missing)}"
    if any(name.startswith(("/run/", "/var/run/")) or check.find_path_provider(name) for name in missing):
        check.report_unknown(cause)
    else:
        check.report_rejected_config(cause, f"correct what this reports: {shlex.join(command)}")


def _describe_error_location(main: str, output: str, missing: list[str]) -> str:
    """Return a suffix that names the missing file or the rejected line, or ""."""
    if missing and _MISSING_FILE.search(output):
        return f": {missing[0]} is missing"
    found = [
        found
        for pattern in _LOCATIONS
        for found in pattern.finditer(output)
        if os.access(found["file"], os.F_OK)
    ]
    if not found:
        return ""
    file, line = found[-1].group("file", "line")  # Apache names the including files first
    return f": the server rejects line {line}" + ("" if file == main else f" of {file}")


def read_certificate(check: Inspection, path: str, key: str = "", account: Account = None) -> bool:
    """Check that a certificate is readable, and record its digest, its expiry and which file has its key."""
    if Path(path).name in _GENERATED_CERTIFICATES:
        return check.require_file(path, account)
    if (text := check.read_config(path, account)) is None:
        return False
    if "-----BEGIN CERTIFICATE-----" in text:
        _record_expiry(check, path, key if key.startswith("/") else "", os.fsencode(text))
    return True


def _record_expiry(check: Inspection, path: str, key: str, data: bytes) -> None:
    """Record when the first certificate in a file expires. One that cannot be parsed is left to the server's check."""
    from OpenSSL import crypto  # only here: it costs start-up time

    with suppress(crypto.Error, ValueError):
        certificate = crypto.load_certificate(crypto.FILETYPE_PEM, data).to_cryptography()
        begin_s, expiry_s = (
            int(time.timestamp())
            for time in (certificate.not_valid_before_utc, certificate.not_valid_after_utc)
        )
        # ACME clients renew when a third of the lifetime is left, which is less than two weeks for short-lived ones.
        check.record_certificate(
            path, key, expiry_s - min(EXPIRY_NOTICE_S, (expiry_s - begin_s) // 4), expiry_s
        )


def require_certificate(check: Inspection, certificate: str, key: str = "", account: Account = None) -> None:
    """Check that a certificate and its key are readable and belong together. Only the certificate gets a digest."""
    if (
        not read_certificate(check, certificate, key, account)
        or not key.startswith("/")
        or not check.require_file(key, account)
    ):
        return
    import ssl  # only here: it costs start-up time

    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, password=lambda: "")
    except ssl.SSLError as error:
        if error.reason in _KEY_MISMATCHES:
            check.report_rejected_config(
                f"{key} is not the key of {certificate}", "install the matching certificate and key"
            )


def _expand_include(check: Inspection, pattern: str) -> list[str]:
    """Return the files that a pattern names. Their list gets a digest, so that an additional file is a difference."""
    names = sorted(glob.glob(pattern))  # noqa: PTH207 - unlike Path.glob, it skips hidden files as servers do
    files = [name for name in names if check.defer_if_mounted(name) or Path(name).is_file()]
    if files != [pattern]:
        check.record_digest(pattern, os.fsencode("\0".join(("", *files))))
    return files
