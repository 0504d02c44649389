from xml.sax.saxutils import quoteattr

import pytest

from standfast.conf.checks.findings import NOWHERE, SourcePosition, warning
from standfast.conf.checks.semantic_checks import check_secrets
from standfast.conf.redact import (
    collect_secrets,
    contains_secret,
    is_secret,
    redact_agent_output,
    redact_arguments,
    redact_document,
    redact_findings,
    redact_text,
    redact_value,
)
from standfast.conf.syntax.document import Comment, Element, Text
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.write import render_canonical_xml

SECRET = [
    "passwd",
    "password",
    "snmp_priv_passwd",
    "community",
    "key",
    "secret",
    "Root_Password",
    "test_pass",
    "hexadecimal_kg",
    "secret-key",
    "client_secret",
    "token",
]
PLAIN = ["name", "login", "key_file", "keyfile", "passwd_script", "secretary", "identity_file"]


@pytest.mark.parametrize("name", SECRET)
def test_secret_names_are_known(name: str) -> None:
    assert is_secret(name, "fencedevice")


@pytest.mark.parametrize("name", PLAIN)
def test_other_names_are_shown(name: str) -> None:
    assert not is_secret(name, "fencedevice")


def test_secrets_among_arguments_are_hidden() -> None:
    assert redact_arguments((("login", "ops"), ("passwd", "x1")), "device") == (
        ("login", "ops"),
        ("passwd", "****"),
    )


def test_document_is_shown_without_secrets_even_in_comments() -> None:
    text = (
        '<!-- password=\'b0gus\' --><?old passwd=b0gus?><cluster><!-- <f community="b0gus" login="x"/> -->'
        '<fencedevice name="d" passwd="b0gus"/><event>key = "b0gus"</event></cluster>'
    )
    shown = redact_document(parse("f", text.encode()))
    assert "b0gus" not in render_canonical_xml(shown)
    assert shown.text == ""
    assert shown.root.children == (
        Comment(' <f community="****" login="x"/> ', SourcePosition(1, 55)),
        Element(
            name="fencedevice",
            attributes=(("name", "d"), ("passwd", "****")),
            place=shown.root.elements()[0].place,
        ),
        Element(
            name="event",
            children=(Text('key = "****"', SourcePosition(1, 141)),),
            place=shown.root.elements()[1].place,
        ),
    )


def test_token_of_a_device_is_a_secret_and_that_of_totem_a_time() -> None:
    text = (
        '<cluster><totem token="21000"/><!-- <totem token="9"/> <device token="b0gus"/> -->'
        '<fencedevice token="b0gus"/><device Token="b0gus"/></cluster>'
    )
    document = parse("f", text.encode())
    shown = render_canonical_xml(redact_document(document))
    assert "b0gus" not in shown
    assert ('token="21000"' in shown, 'token="9"' in shown) == (True, True)
    assert collect_secrets(document) == {"b0gus"}


@pytest.mark.parametrize(
    ("text", "near"),
    [
        ('<totem token="21000"/>', False),
        ("<totem token='9", False),
        ('<device token="9x"/>', True),
        ('passwd=""', True),
    ],
)
def test_file_with_a_secret_is_known_by_its_text(text: str, near: bool) -> None:
    assert contains_secret(text) is near


def test_unfinished_quotes_are_hidden_too() -> None:
    assert redact_text('passwd="b0gus and more') == 'passwd="****"'


def test_secrets_of_a_document_are_collected() -> None:
    assert collect_secrets(parse("f", b'<a key="1"><b passwd="2" password=""/></a>')) == {"1", "2"}


@pytest.mark.parametrize(
    "text",
    [
        'first run "standfast config set token=" or "standfast config set stall_tolerance="',
        "set it with: standfast fence device set bmc password=VALUE",
    ],
)
def test_remedy_that_resembles_a_secret_is_kept(text: str) -> None:
    findings = (warning(NOWHERE, "I52", text),)
    assert redact_findings(findings, parse("f", b'<a passwd="b0gus"/>')) == findings


@pytest.mark.parametrize("quoted", ["app --password=b0gus -v", "app --password=b0gus", "app --password=b0g…"])
def test_finding_does_not_quote_a_secret_inside_a_value(quoted: str) -> None:
    document = parse("f", b'<a command="app --password=b0gus -v"/>')
    (finding,) = redact_findings((warning(NOWHERE, "I52", f'cannot run "{quoted}"; fix it'),), document)
    assert ("b0g" in finding.text, finding.text.endswith("; fix it")) == (False, True)


def test_findings_do_not_quote_secrets() -> None:
    document = parse("f", b'<a passwd="b0gus"/>')
    assert redact_findings((warning(NOWHERE, "I52", 'x: unknown value "b0gus" ignored'),), document) == (
        warning(NOWHERE, "I52", 'x: unknown value "****" ignored'),
    )


@pytest.mark.parametrize(
    ("template", "secret"),
    [
        ("/bin/app --password {} --port 80", "b0gus"),
        ("/bin/app --db-password={} -v", "b0,gus;1"),
        ("/bin/app --api-key '{}' -v", "b0 gus"),
        ("/bin/app -token {}", "b0gus"),
        ("APP_SECRET='{}' LANG=C", "b0 gus"),
        ("user=a,pass={},ro", "b0gus"),
        ("postgres://app:{}@db/app", "b0@gus"),
        ("redis://:{}@db", "b0gus"),
        ("https://host/?token={}", "b0gus"),
        ("/usr/bin/mysqldump -P3306 -p{} shop", "b0gus"),
        ("/usr/bin/sshpass -p {} ssh -p 22 host", "b0gus"),
        ("/usr/bin/ipmitool -p 623 -P {}", "b0gus"),
        ("/usr/bin/redis-cli -a {} ping", "b0gus"),
        ("/usr/bin/curl -u app:{} host", "b0gus"),
        ("/usr/bin/curl -H 'Authorization: Bearer {}' host", "b0gus"),
        ("/usr/bin/curl -H 'X-Api-Key: {}' host", "b0gus"),
        ("/usr/bin/ldapsearch -x -w {} -b dc=shop", "b0gus"),
        ("/usr/bin/smbclient -L host -U app%{} -g", "b0gus"),
        ("https://host/?full=1&auth={}&page=2", "b0gus"),
        ("https://host/?token={}", "987654321"),
        ("https://{}@host/", "b0gus-b0gus-b0gus"),
    ],
)
def test_embedded_secret_is_masked_everywhere(template: str, secret: str) -> None:
    value = template.format(secret)
    text = f"<process command={quoteattr(value)}/>"
    document = parse("f", text.encode())
    assert redact_value(value) == template.format("****")
    assert collect_secrets(document) == {secret}
    assert contains_secret(text)
    assert "gus" not in redact_text(text)
    assert redact_agent_output(f"bad: {secret}", document.root.attributes, "process") == "bad: ****"
    assert [one.code for one in check_secrets([document.root, redact_document(document).root])] == [
        "I72",
        "I78",
    ]


@pytest.mark.parametrize(
    "value",
    [
        "/bin/app --password-file /etc/pw --key /etc/key.pem -p 80",
        "/usr/bin/psql --no-password shop",
        "/bin/app --password --verbose",
        "http://host:8080/a@b ssh://git@host:22",
        "/usr/bin/curl -H 'Host: shop' https://deploy@host/?author=me",
        "/usr/bin/ldapsearch -W -b dc=shop",
    ],
)
def test_value_without_a_secret_is_shown(value: str) -> None:
    assert redact_value(value) == value


def test_password_in_the_url_of_an_endpoint_causes_no_warning() -> None:
    document = parse("f", b'<endpoint url="http://app:b0gus@host/"/>')
    assert [one.code for one in check_secrets([document.root, redact_document(document).root])] == ["I78"]
