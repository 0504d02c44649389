"""What people edit has no passwords in it, and nothing else differs."""

import pytest

from standfast.conf.edit.masks import mask_secrets, restore_secrets
from standfast.conf.syntax.document import Document, walk
from standfast.conf.syntax.parse import parse_or_report
from standfast.errors import ConfError

FILE = """\
<?xml version="1.0"?>
<!-- the old one had passwd="tiger" -->
<cluster name="votus"  config_version="4">
  <fencedevices>
    <fencedevice name="a" agent="fence_x" passwd='p&amp;"1'/><fencedevice name="b" agent="fence_x" passwd="2"/>
  </fencedevices>
  <rm><service name="s"><fs name="f" options="rw,password=three"/></service></rm>
</cluster>
"""


def parsed(text: str) -> Document:
    document = parse_or_report(text.encode())
    assert isinstance(document, Document)
    return document


def test_only_secrets_are_hidden() -> None:
    shown = mask_secrets(parsed(FILE))
    for secret in ('p&amp;"1', '"2"', "three", "tiger"):
        assert secret not in shown
    assert shown.splitlines()[2] == '<cluster name="votus"  config_version="4">'
    assert shown.count("****") == 4


def test_text_comes_back_as_it_was() -> None:
    assert restore_secrets(mask_secrets(parsed(FILE)), parsed(FILE)) == FILE


def test_edits_are_kept_and_new_passwords_taken() -> None:
    edited = mask_secrets(parsed(FILE)).replace('config_version="4"', 'config_version="5"')
    edited = edited.replace('name="b" agent="fence_x" passwd="****"', 'name="b" agent="fence_y" passwd="new"')
    result = restore_secrets(edited, parsed(FILE))
    assert result == FILE.replace('"4"', '"5"').replace('"fence_x" passwd="2"', '"fence_y" passwd="new"')


def test_mask_at_another_place_is_refused() -> None:
    edited = mask_secrets(parsed(FILE)).replace('name="b"', 'name="c"')
    with pytest.raises(ConfError, match='line 5: passwd="\\*\\*\\*\\*" does not match a stored secret'):
        restore_secrets(edited, parsed(FILE))


def test_text_that_is_no_xml_is_left_to_who_checks_it() -> None:
    assert restore_secrets("<cluster passwd='****'", parsed(FILE)) == "<cluster passwd='****'"


@pytest.mark.parametrize(
    ("script", "shown"),
    [
        ("echo tiger", "echo ****"),
        ("/bin/echo -n 'a tiger'", "/bin/echo -n '****'"),
        ("printf %s tiger", "printf %s ****"),
        ("/usr/local/sbin/secret bmc1", "/usr/local/sbin/secret bmc1"),
    ],
)
def test_password_that_a_script_merely_prints_is_hidden(script: str, shown: str) -> None:
    text = FILE.replace('passwd="2"', f'passwd_script="{script}"')
    masked = mask_secrets(parsed(text))
    assert [one.get("passwd_script") for one in walk(parsed(masked).root) if one.get("name") == "b"] == [
        shown
    ]
    assert restore_secrets(masked, parsed(text)) == text
