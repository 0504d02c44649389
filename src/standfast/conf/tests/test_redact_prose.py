"""No secret is left in what other programs wrote, in whatever way they wrote it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import json

from standfast.conf.redact_output import (
    list_secret_encodings,
    make_redactor,
    redact_conf_text,
    redact_json_line,
)
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report

SECRET = """g3h"e<i>m & 'x' ü"""


@pytest.mark.parametrize(
    "text",
    [
        "logged in with geheim",
        "passwd=geheim",
        'passwd="geheim" login="ops"',
        "{'passwd': 'geheim', 'login': 'ops'}",
        '{"arguments":[["passwd","geheim"]]}',
        r'text="{\"password\": \"geheim\"}"',
        "--password geheim --ip 10.0.0.1",
        "--snmp-auth-password=geheim",
        "options=rw,password=geheim,uid=0",
        "fence_ipmilan -a 10.0.0.1 -l ops -p geheim -o status",
        "Executing: /usr/bin/ipmitool -I lanplus -H 10.0.0.1 -U ops -P geheim chassis power status",
        "snmpwalk -v 2c -c geheim 10.0.0.1",
        "GET https://ops:geheim@10.0.0.1/redfish/v1",
        "> Authorization: Basic geheim",
        "{'X-Auth-Token': 'geheim'}",
        'token="geheim"',
        "    key: geheim",
        "-----BEGIN RSA PRIVATE KEY-----\ngeheim\n-----END RSA PRIVATE KEY-----\n",
        "-----BEGIN PRIVATE KEY-----\ngeheim",
    ],
)
def test_apparent_and_known_secrets_are_masked(text: str) -> None:
    assert "geheim" not in make_redactor(("geheim",))(text)
    if not text.startswith("logged"):
        assert "geheim" not in make_redactor(())(text)


@pytest.mark.parametrize(
    "text",
    [
        '2026-12-23T01:32:13.857 INFO service.started subject=service:web text="on vapp1: it is to run"\n',
        '<totem token="10000"/>\n',
        "token: 1000\n",
        '<device name="ipmi" passwd_script="/root/tell" passwd="****"/>\n',
        "fence_ipmilan -a 10.0.0.1 -o status\n",
        "see https://10.0.0.1/redfish/v1\n",
        "/etc/cluster/authkey is root's alone\n",
    ],
)
def test_other_text_is_not_masked(text: str) -> None:
    assert make_redactor(("geheim", "****", ""))(text) == text


def test_short_secret_is_hidden_where_it_stands_alone() -> None:
    assert make_redactor(("on",))("on vapp1: gone on") == "**** vapp1: gone ****"


@given(st.text(min_size=4, max_size=20).filter(lambda secret: secret.strip(" *")))
def test_known_secret_is_found_as_programs_write_it(secret: str) -> None:
    hide = make_redactor((secret,))
    for form in (*list_secret_encodings(secret), json.encode(secret).decode()):
        assert secret not in hide(f"it said {form} then") or secret in "it said **** then"


def test_json_stays_json() -> None:
    line = json.encode({"text": f"with {SECRET}", "words": [SECRET], "at_ms": 7})
    assert json.decode(redact_json_line(line, make_redactor((SECRET,)))) == {
        "text": "with ****",
        "words": ["****"],
        "at_ms": 7,
    }


def test_configuration_keeps_its_lines() -> None:
    text = """<?xml version="1.0"?>
<cluster name="c">
  <!-- old password="geheim1" -->
  <fencedevice name="a" passwd="x"
     identity_file_contents="geheim2
geheim3" port="1" token='geheim4'/>
</cluster>
"""
    found = parse_or_report(text.encode())
    assert isinstance(found, Document)
    shown = redact_conf_text(found, make_redactor(()))
    assert "geheim" not in shown
    assert 'passwd="****"' in shown
    assert shown.count("\n") == text.count("\n") - 1  # of the attribute with two lines
    assert isinstance(parse_or_report(shown.encode()), Document)
