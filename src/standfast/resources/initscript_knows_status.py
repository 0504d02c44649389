"""What the text of an init script tells of the actions that it knows.

Pure. Source: the Linux Standard Base 5.0, "Init Script Actions": a `status` of 3 says that the program does not run.
Scripts that do not know the word end with 3 as well, so the text has to show that `status` is one of its actions.
"""

import re

DOES_NOT_RUN = 3  # exit status of `status`

_LABEL = r"""(?:^|[\s(|;"'])%s["']?\s*(?:\||\))"""  # of a `case`, alone or among others
_START = re.compile(_LABEL % "start", re.MULTILINE)
_STATUS = re.compile(_LABEL % "status", re.MULTILINE)
_COMPARED = re.compile(
    r"""(?:\$\{?1\}?"?\s+==?\s+["']?|==\s*["'])status\b(?!-)"""
)  # in an `if`, of any language
_CASE_ENDS = re.compile(r"\besac\b")  # it is a shell script
_PASSED_ON = re.compile(r"\$[@*]|\$\{[@*]\}")  # to another program, which may know more


def knows_status(text: str) -> bool | None:
    """Tell whether `status` is an action of the script; None where its text does not say."""
    code = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith("#"))
    if _STATUS.search(code) or _COMPARED.search(code):
        return True
    is_plain = _CASE_ENDS.search(code) and _START.search(code) and not _PASSED_ON.search(code)
    return False if is_plain and "status" not in code.lower() else None
