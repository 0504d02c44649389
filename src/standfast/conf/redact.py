"""Replaces the secrets of cluster.conf with **** in displays, logs, diffs and responses."""

import re
from collections.abc import Callable, Iterable

from msgspec import structs

from standfast.conf.checks.findings import Finding
from standfast.conf.model import Arguments
from standfast.conf.syntax.document import Comment, Document, Element, Instruction, Node, walk

HIDDEN = "****"
QUOTES_MAX = 100  # of one finding; in one with more, everything between them is hidden

_SECRET = frozenset({"community", "key", "secret", "identity_file_contents"})
_SECRET_OF_DEVICES = "token"  # secret only on fence devices; on <totem> it is a timeout
_DEVICES = frozenset({"fencedevice", "device"})
_SECRET_ENDS = (
    *("passwd", "password", "passphrase", "_pass", "_pwd", "_secret", "_token"),
    *("secret_key", "access_key", "apikey", "api_key", "hexadecimal_kg"),
)
_SCRIPT_ENDS = ("passwd_script", "password_script")
_SECRET_END = rf"[\w.-]*(?:{'|'.join(_SECRET_ENDS).replace('_', '[_-]')})"
_SECRET_NAME = rf"(?:{_SECRET_END}|community|key|secret|pass)"  # pass: in options of mounts
_QUOTED = re.compile(rf"""(?<![\w.-])({_SECRET_NAME}\s*=\s*)("[^"]*"?|'[^']*'?|[^\s"'<>]+)""", re.IGNORECASE)

_TOKEN = r"token\s*=(?!\s*[\"']?\d+(?:[\"'\s/>]|$))"  # not the time, in text that is no element
_QUOTED_TOKEN = re.compile(rf"""(?<![\w.-])({_TOKEN}\s*)("[^"]*"?|'[^']*'?|[^\s"'<>]+)""", re.IGNORECASE)

_IN_QUOTES = r""""(?:[^"\\]|\\.)*"|'[^']*'|\\."""
_WORD = rf"(?:{_IN_QUOTES}|\S)+"  # one word of a command line
# between a program and its option; bounded, so that matching takes linear time
_LATER = r"\s(?:.{0,500}?\s)??"
_EMBEDDED = tuple(
    (hint, f"(?i){pattern}")  # compiled at first use, which most commands never reach
    for hint, pattern in (
        (
            "-",
            rf"(?<![\w.-])(-(?!-(?:no|ask|skip)-)(?:{_SECRET_END}|-?(?:token|secret|community|requirepass|masterauth))(?:=|\s+(?!--)))({_WORD})",
        ),
        ("=", rf"(?<![\w.-])((?:{_SECRET_NAME}|token(?!=[\"']?\d+\b))=)((?:{_IN_QUOTES}|[^\s,;])+)"),
        ("://", r"(://[^\s/:]*:)([^\s/]+)(?=@)"),
        (":", r"""(authorization:\s*(?:(?:basic|bearer|token)\s+)?)([^\s"']+)"""),
        ("-p", rf"(\b(?:mysql|mariadb)[\w-]{{0,20}}{_LATER}(?-i:-p))({_WORD})"),
        ("-p", rf"(\b(?:sshpass\s+|fence_\w+{_LATER})(?-i:-p)\s*)({_WORD})"),
        ("-P", rf"(\bipmitool{_LATER}(?-i:-P)\s*)({_WORD})"),
        ("-a", rf"(\bredis-cli{_LATER}-a\s+)({_WORD})"),
        ("-u", rf"(\bcurl{_LATER}(?:-u|--user)\s+[^\s:]*:)({_WORD})"),
        ("-w", rf"(\bldap(?:search|whoami|compare){_LATER}(?-i:-w)\s*)({_WORD})"),
        ("%", rf"""(\bsmbclient{_LATER}(?:(?-i:-U)\s*|--user[=\s])[^\s%]{{0,200}}%)({_WORD})"""),
        (
            ":",
            r"""(\s(?:(?-i:-H)|--header)[=\s]?(?:["']|&quot;)?[\w-]{0,40}(?:key|token|secret):\s*)([^\s"']+)""",
        ),
        ("?", r"""([?&;](?:auth|jwt|pwd?|sig|signature|token)=)([^\s&;#"']+)"""),
        ("@", r"(https?://)([\w.~%+=-]{16,}|\*{4})(?=:?@)"),  # a token in place of a user name, or its mask
    )
)
"""Secrets inside a value. Group 1 precedes the secret, group 2 is the secret; a value without the hint cannot match."""

_PRINTED_PASSWORD = re.compile(
    r"""\s*(?:\S*/)?(?:echo(?:\s+-[ne]+)*|printf(?:\s+\S*%s\S*)?)\s+(\S.*)""", re.DOTALL
)
"""A password script that merely prints its argument."""

# separates values in text that is not parsed
_MARKUP = re.compile(r"""((?<![\w.-])[\w.-]+="|"\s*/?>|<!--|-->)""")
_SECRET_ATTRIBUTE = re.compile(rf"(?<![\w.-])(?:{_SECRET_NAME}\s*=|{_TOKEN})", re.IGNORECASE)


def contains_secret(text: str) -> bool:
    """Whether unparsed configuration text contains a secret, as an attribute or inside a value."""
    return _SECRET_ATTRIBUTE.search(text) is not None or any(
        hint != "=" and hint in text and re.search(pattern, text) for hint, pattern in _EMBEDDED
    )


def find_embedded_secrets(value: str, name: str = "") -> list[str]:
    """Return the secrets inside the value of the attribute `name`, such as a command line or a URL, without their quotes."""
    return [_strip_quotes(value[start:end]) for start, end in _locate_embedded_secrets(value, name)]


def _locate_embedded_secrets(value: str, name: str) -> list[tuple[int, int]]:
    """Return the start and end of each secret inside a value, in order, with overlapping ones merged."""
    if "=" not in value and " " not in value and ":" not in value:  # true of nearly all values
        return []
    if name.lower().replace("-", "_").endswith(_SCRIPT_ENDS) and (printed := _PRINTED_PASSWORD.match(value)):
        return [printed.span(1)]
    spans: list[tuple[int, int]] = []
    for start, end in sorted(
        match.span(2) for hint, pattern in _EMBEDDED if hint in value for match in re.finditer(pattern, value)
    ):
        if spans and start <= spans[-1][1]:
            spans[-1] = (spans[-1][0], max(end, spans[-1][1]))
        else:
            spans.append((start, end))
    return spans


def _strip_quotes(word: str) -> str:
    return word.strip("\"'")


def _mask_embedded_secrets(value: str, name: str, mask: Callable[[str], str]) -> str:
    """Replace each secret inside a value by its `mask`, keeping the quotes around it."""
    pieces, done = [], 0
    for start, end in _locate_embedded_secrets(value, name):
        if secret := _strip_quotes(value[start:end]):
            at = value.index(secret, start)
            pieces += [value[done:at], mask(secret)]
            done = at + len(secret)
    return "".join(pieces) + value[done:]


def is_secret(name: str, element: str) -> bool:
    """Whether an attribute of this name holds a secret, in an element of that name."""
    lowered = name.lower().replace("-", "_")
    return (
        lowered in _SECRET
        or lowered.endswith(_SECRET_ENDS)
        or (lowered == _SECRET_OF_DEVICES and element in _DEVICES)
    )


def is_mask(value: str) -> bool:
    """Whether a value stands in place of a secret: asterisks alone, as commands and support reports write them."""
    return bool(value.strip()) and not value.strip().strip("*")


def redact_arguments(arguments: Arguments, element: str) -> Arguments:
    """Return the attributes of an element with the secret values hidden."""
    return replace_secrets(arguments, element, lambda _: HIDDEN)


def redact_value(value: str, name: str = "") -> str:
    """Return an attribute's value with a secret inside it hidden, such as a password in the options of a mount."""
    return _mask_embedded_secrets(value, name, lambda _: HIDDEN)


def replace_secrets(arguments: Arguments, element: str, mask: Callable[[str], str]) -> Arguments:
    """Return the attributes of an element with `mask` of each secret in its place."""
    return tuple(
        (name, mask(value) if is_secret(name, element) else _mask_embedded_secrets(value, name, mask))
        for name, value in arguments
    )


def redact_text(text: str) -> str:
    """Return free text, such as a comment, with what looks like a secret attribute hidden."""
    hidden = _QUOTED.sub(lambda match: f'{match[1]}"{HIDDEN}"', text)
    hidden = _QUOTED_TOKEN.sub(lambda match: f'{match[1]}"{HIDDEN}"', hidden)
    return "".join(redact_value(piece) for piece in _MARKUP.split(hidden))


def redact_element(element: Element) -> Element:
    """Return the element and all below it with the secrets hidden, in its comments too."""
    return structs.replace(
        element,
        attributes=redact_arguments(element.attributes, element.name),
        children=tuple(_redact_xml_node(child) for child in element.children),
    )


def redact_document(document: Document) -> Document:
    """Return the document with the secrets hidden; it no longer carries the text it was read from."""
    return Document(
        root=redact_element(document.root),
        before=tuple(_redact_comment_or_instruction(node) for node in document.before),
        after=tuple(_redact_comment_or_instruction(node) for node in document.after),
    )


def collect_secrets(document: Document) -> frozenset[str]:
    """Return every secret value of the document."""
    found: set[str] = set()
    for element in walk(document.root):
        for name, value in element.attributes:
            if is_secret(name, element.name):
                found.add(value)
            else:
                found.update(find_embedded_secrets(value, name))
    return frozenset(found - {""})


def find_secrets_in_text(text: str) -> frozenset[str]:
    """Return what `redact_text` would hide, for a cluster.conf that is no XML, and for what stands in its comments."""
    found = {
        match[2].strip("\"'") for pattern in (_QUOTED, _QUOTED_TOKEN) for match in pattern.finditer(text)
    }
    found.update(secret for piece in _MARKUP.split(text) for secret in find_embedded_secrets(piece))
    return frozenset(found - {""})


def redact_agent_output(text: str, arguments: Arguments, element: str) -> str:
    """Redact an agent's output, removing the secrets among the `arguments` of `element`."""
    if not text:  # as with nearly every check
        return text
    found = {value for name, value in arguments if is_secret(name, element)}
    found.update(secret for _, value in arguments for secret in find_embedded_secrets(value))
    for secret in sorted(found - {""}, key=len, reverse=True):  # one may be the beginning of another
        text = text.replace(secret, HIDDEN)
    return text


def redact_findings(findings: Iterable[Finding], document: Document) -> tuple[Finding, ...]:
    """Return the findings with every secret of the document hidden where their words quote it."""
    findings = tuple(findings)
    hidden = collect_secrets(document) if findings else frozenset[str]()
    return tuple(
        structs.replace(
            finding,
            text=_redact_quoted_secrets(finding.text, hidden),
            brief=finding.brief and _redact_quoted_secrets(finding.brief, hidden),
        )
        for finding in findings
    )


def _redact_quoted_secrets(text: str, hidden: frozenset[str]) -> str:
    """Hide what stands between two quotes and is a secret, which may have quotes in it."""
    quotes = [at for at, character in enumerate(text) if character in "\"'"]
    if len(quotes) > QUOTES_MAX:
        return _redact_known_secrets(f"{text[: quotes[0] + 1]}{HIDDEN}{text[quotes[-1] :]}", hidden)
    shown, done = "", 0
    for at in quotes:
        ends = (end for end in reversed(quotes) if end > at >= done and text[at] == text[end])
        end = next((end for end in ends if text[at + 1 : end] in hidden), None)
        if end is not None:
            shown += text[done : at + 1] + HIDDEN
            done = end
    return _redact_known_secrets(shown + text[done:], hidden)


def _redact_known_secrets(text: str, hidden: frozenset[str]) -> str:
    """Hide the secrets inside the values that a message quotes, wholly or in part.

    The message's own words can look like a secret too, as in "config set token=". They are none of `hidden`, and stay.
    """

    def mask(found: str) -> str:
        # A match can reach beyond the value, into the message's closing quote and its remedy.
        beginning = re.split(r'…|\.\.\.|"', found, maxsplit=1)[0]
        lengths = [len(secret) for secret in hidden if found.startswith(secret)]
        lengths += [len(beginning) for secret in hidden if secret.startswith(beginning)]
        length = max(lengths, default=0)
        return HIDDEN + _redact_known_secrets(found[length:], hidden) if length else found

    return _mask_embedded_secrets(text, "", mask)


def _redact_xml_node(node: Node) -> Node:
    if isinstance(node, Element):
        return redact_element(node)
    return structs.replace(node, text=redact_text(node.text))


def _redact_comment_or_instruction(node: Comment | Instruction) -> Comment | Instruction:
    return structs.replace(node, text=redact_text(node.text))
