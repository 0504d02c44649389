"""Passwords in a record: each has one mask, in cluster.conf, in what was made of it, and in sentences."""

from base64 import b64decode, b64encode

from msgspec import json

from standfast.replay.password_masks import PasswordMasker

CONF = """<cluster name="c" config_version="1"><fencedevices>
<fencedevice name="power" agent="fence_ipmilan" passwd="xyzzy-42"/><fencedevice name="other" agent="fence_apc" passwd="pw"/>
</fencedevices></cluster>"""


def hidden(tree: object) -> object:
    return json.decode(PasswordMasker().mask_line(json.encode({"document": CONF, "tree": tree})))["tree"]


def test_document_stays_a_cluster_conf_without_passwords() -> None:
    text = json.decode(PasswordMasker().mask_line(json.encode({"document": CONF})))["document"]

    assert 'agent="fence_ipmilan"' in text
    assert "xyzzy" not in text


def test_different_passwords_have_different_masks_and_equal_ones_the_same() -> None:
    steps = [
        {"arguments": [["login", "root"], ["passwd", value]]} for value in ("xyzzy-42", "pw", "xyzzy-42")
    ]

    one, other, again = (step["arguments"] for step in hidden(steps))

    assert one[0] == ["login", "root"]
    assert one[1][1].startswith("hidden")
    assert one == again != other


def test_sentences_and_names_lose_them_too() -> None:
    found = hidden({"text": "login with xyzzy-42 failed", "name": "vm:xyzzy-42", "turns": {"vm:xyzzy-42": 1}})

    assert "xyzzy" not in str(found)
    assert found["turns"] == {found["name"]: 1}


def test_agent_message_of_one_word_is_masked_like_its_sentence() -> None:
    found = hidden({"text": "failed: passwd=unlisted", "agent_message": "passwd=unlisted"})

    assert "unlisted" not in str(found)
    assert found["text"] == f"failed: {found['agent_message']}"


def test_short_password_does_not_spoil_names() -> None:
    assert hidden({"name": "service:pw"}) == {"name": "service:pw"}


def test_entries_that_are_on_their_way_lose_them() -> None:
    entry = b64encode(b'{"text":"no login with xyzzy-42"}').decode()

    (found,) = hidden({"reported": [entry]})["reported"]

    assert b64decode(found).startswith(b'{"text":"no login with hidden')


def test_fingerprints_are_renamed() -> None:
    masks = PasswordMasker()
    masks.renamed["abc"] = "def"

    assert masks.mask_line(b'{"digest":"abc"}') == b'{"digest":"def"}'
