"""Files as people have them: copied from a listing or a web page, written by an old tool, or with a slip of the pen."""

import pytest

from standfast.conf.load import LoadedConfig, load
from standfast.conf.model import FenceDaemon
from standfast.conf.syntax.parse import validate_against_schema
from standfast.conf.syntax.schema import render_schema

FENCE = '<fence><method name="m"><device name="d"/></method></fence>'
DEVICE = '<fencedevices><fencedevice name="d" agent="{agent}"/></fencedevices>'


def cluster(more: str = "", *, names: tuple[str, ...] = ("a", "b", "c"), agent: str = "fence_lab") -> str:
    """A file without faults whose line 3 is `more`."""
    nodes = "".join(
        f'<clusternode name="{name}" nodeid="{n}">{FENCE}</clusternode>' for n, name in enumerate(names, 1)
    )
    return (
        f'<cluster name="c" config_version="1">\n<clusternodes>{nodes}</clusternodes>{DEVICE.format(agent=agent)}\n'
        f"{more}\n</cluster>"
    )


def service(inside: str, attributes: str = "", domains: str = "") -> str:
    return cluster(
        f'<rm><failoverdomains>{domains}</failoverdomains><service name="s" {attributes}>{inside}</service></rm>'
    )


def taken(text: str | bytes) -> LoadedConfig:
    loaded = load("f", text.encode() if isinstance(text, str) else text)
    assert loaded.cluster is not None, loaded.lines
    return loaded


def lines(text: str | bytes) -> list[str]:
    return list(load("f", text.encode() if isinstance(text, str) else text).lines)


def test_two_sections_that_say_different_things_are_read_as_one() -> None:
    loaded = taken(cluster('<fence_daemon post_join_delay="30"/>\n<fence_daemon post_fail_delay="4"/>'))
    assert loaded.cluster is not None
    assert loaded.cluster.fence_daemon == FenceDaemon(post_join_delay_s=30, post_fail_delay_s=4)
    assert list(loaded.lines) == [
        "f:4:1: warning: second fence_daemon element (first at line 3); the two are merged [I42]"
    ]


def test_sections_below_two_sections_are_read_as_one_too() -> None:
    domain = (
        '<failoverdomains><failoverdomain name="{0}"/></failoverdomains><service name="{0}" domain="{0}"/>'
    )
    loaded = taken(cluster(f"<rm>{domain.format('x')}</rm><rm>{domain.format('y')}</rm>"))
    assert loaded.cluster is not None
    assert [(one.name, one.domain) for one in loaded.cluster.rm.services] == [
        ("service:x", "x"),
        ("service:y", "y"),
    ]


@pytest.mark.parametrize("wrapped", ["{}", "<cman>{}</cman>\n<cman>{}</cman>"])
def test_two_sections_that_contradict_each_other_are_refused_with_both_values(wrapped: str) -> None:
    if wrapped == "{}":
        text = '<fence_daemon post_join_delay="30"/>\n<fence_daemon post_join_delay="3"/>'
        what = 'second fence_daemon element (first at line 3): post_join_delay is "3" here and "30" there'
        expected = f"f:4:15: error: {what} [I42]"
    else:
        text = wrapped.replace("{}", '<multicast addr="239.0.0.1"/>', 1).replace(
            "{}", '<multicast addr="239.0.0.2"/>'
        )
        what = 'second multicast element (first at line 3): addr is "239.0.0.2" here and "239.0.0.1" there'
        expected = f"f:4:18: error: {what} [I42]"
    assert expected in lines(cluster(text))


def test_two_node_beside_a_quorum_disk_decides_alone() -> None:
    text = cluster('<cman two_node="1" expected_votes="1"/><quorumd label="q"/>', names=("a", "b"))
    loaded = taken(text)
    assert loaded.cluster is not None
    assert (loaded.cluster.two_node, loaded.cluster.expected_votes) == (True, 1)
    assert "two_node applies and the quorum disk is ignored" in loaded.lines[0]


def test_blanks_before_the_declaration_are_taken_and_lines_are_still_the_file_s() -> None:
    text = '\n  <?xml version="1.0"?>\n' + cluster("<colour/>")
    assert lines(text) == ["f:5:1: warning: unknown element <colour> ignored [I60]"]
    assert lines("\n\n  <?xml version='1.0'?><cluster><cman></cluster>")[0].startswith("f:3:")
    assert lines("\n\ufeff\n <!DOCTYPE c><cluster/>") == ["f:3:2: error: DTD is not allowed [I05]"]


def test_schema_is_applied_to_a_listing_too() -> None:
    text = '\n\n  <?xml version="1.0" encoding="ISO-8859-1"?>\n<cluster><colour/></cluster>'
    (finding, *_) = validate_against_schema(text.encode(), render_schema({}))
    assert finding.spot.line == 4


@pytest.mark.parametrize("encoding", ["ISO-8859-1", "latin1", "windows-1252", "US-ASCII"])
def test_declared_encoding_of_a_text_that_is_utf_8_does_not_matter(encoding: str) -> None:
    assert lines(f'<?xml version="1.0" encoding="{encoding}"?>' + cluster("<!-- Köln -->")) == []


def test_text_that_is_not_utf_8_is_refused_with_the_command_that_converts_it() -> None:
    text = ('<?xml version="1.0" encoding="ISO-8859-1"?>\n' + cluster("<!-- Köln -->")).encode("latin-1")
    assert lines(text)[0].endswith("save the file as UTF-8 [I84]") is False
    assert "convert it with: iconv -f ISO-8859-1 -t UTF-8 FILE" in lines(text)[0]


@pytest.mark.parametrize(
    ("text", "place", "sign", "plain"),
    [
        ("<cluster name=”c” config_version=”1”/>", "1:15", "” (right double quotation mark, U+201D)", '"'),
        ('<cluster name="c” config_version="1"/>', "1:17", "” (right double quotation mark, U+201D)", '"'),
        ('<cluster name="c”/>\n<cman/>', "1:17", "” (right double quotation mark, U+201D)", '"'),
        ('<cluster\u00a0name="c"/>', "1:9", "a no-break space (U+00A0)", "an ordinary space"),
        ("<cluster><!-- the nodes –></cluster>", "1:25", "– (en dash, U+2013)", "-"),
    ],
)
def test_sign_of_print_that_breaks_the_xml_is_named(text: str, place: str, sign: str, plain: str) -> None:
    what = f"found {sign}, probably pasted from a document or web page; replace it with {plain}"
    assert lines(text) == [f"f:{place}: error: not well-formed: {what} [I01]"]


def test_sign_of_print_inside_a_value_or_comment_is_not_blamed_for_another_fault() -> None:
    text = '<cluster name="“c”"><!-- one – two --><cman port=1/></cluster>'
    assert "AttValue" in lines(text)[0]
    assert "mismatch" in lines("<cluster>“</clutter>")[0]


@pytest.mark.parametrize(
    ("name", "sign", "place"),
    [
        ("vapp1 ", "whitespace", "at its end"),
        (" vapp1", "whitespace", "at its beginning"),
        ("vapp 1", "whitespace", "in it"),
        ("vapp1\u00a0", "a no-break space (U+00A0)", "at its end"),
        ("va\u200bpp1", "a zero width space (U+200B)", "in it"),
    ],
)
def test_blank_in_a_node_s_name_is_named(name: str, sign: str, place: str) -> None:
    what = f"clusternode name {name!a} has {sign} {place}, which is not valid in a host name; remove it"
    assert lines(cluster(names=(name, "b", "c"))) == [f"f:2:28: error: {what} [I121]"]


@pytest.mark.parametrize("sign", ["\u200b", "&#x200b;"])
def test_invisible_character_is_reported_in_any_value_but_a_password(sign: str) -> None:
    assert lines(service(f'<ip address="10.1.4.150{sign}"/>'))[0].endswith(
        "ip/@address contains a zero width space (U+200B), which is invisible; retype the value [I121]"
    )
    secret = cluster().replace('agent="fence_lab"', 'agent="fence_lab" passwd="a\u00a0b"')
    assert lines(secret) == []


def test_element_beside_its_section_is_reported_where_it_belongs() -> None:
    text = '<cluster name="c" config_version="1">\n<clusternode name="a" nodeid="1"/>\n</cluster>'
    assert lines(text) == [
        "f:1:1: error: no clusternodes [I13]",
        "f:2:1: warning: <clusternode> belongs in <clusternodes>, and is ignored here [I60]",
    ]


def test_cluster_that_pacemaker_ran_is_recognised() -> None:
    (line,) = lines(cluster(agent="fence_pcmk"))
    assert "delegates fencing to Pacemaker" in line


@pytest.mark.parametrize(("kind", "is_told"), [("gfs", True), ("GFS2", True), ("ocfs2", False)])
def test_file_system_that_needs_a_lock_manager_is_reported(kind: str, is_told: bool) -> None:
    found = lines(service(f'<clusterfs name="g" device="/dev/g" mountpoint="/g" fstype="{kind}"/>'))
    assert [line for line in found if "lock manager" in line] == found
    assert bool(found) == is_told


def test_cluster_of_one_node_needs_no_fence_device() -> None:
    assert lines(cluster(names=("a",), agent="fence_manual")) == []
    assert lines(cluster(names=("a",)).replace(FENCE, "")) == []


def test_person_who_fences_may_be_called_like_the_node() -> None:
    text = cluster(agent="fence_manual").replace('device name="d"', 'device name="d" ipaddr="a"', 1)
    assert [line[-6:] for line in lines(text)] == ["[I106]"]


def test_names_of_machines_are_compared_without_case() -> None:
    member = (
        '<failoverdomain name="d" ordered="1" restricted="1">'
        '<failoverdomainnode name="{}" priority="1"/>{}</failoverdomain>'
    )
    loaded = taken(service("", 'domain="d"', member.format("B", "")))
    assert loaded.lines == ()
    assert loaded.cluster is not None
    assert [one.name for one in loaded.cluster.rm.domains[0].members] == ["b"]
    twice = member.format("B", '<failoverdomainnode name="b" priority="2"/>')
    assert 'node "b" listed twice' in lines(service("", 'domain="d"', twice))[0]
    assert "node A defined twice" in lines(cluster(names=("a", "A", "c")))[0]


@pytest.mark.parametrize(
    ("more", "fault"),
    [
        (
            '<rm><service name="s" nfs_client_cache="no"/></rm>',
            'service/@nfs_client_cache: "no" is not an integer',
        ),
        ('<dlm timewarn="soon"><lockspace/></dlm>', 'dlm/@timewarn: "soon" is not an integer'),
        ('<quorumd interval="x" label="q"/>', 'quorumd/@interval: "x" is not an integer'),
    ],
)
def test_value_without_effect_refuses_no_file(more: str, fault: str) -> None:
    assert any(fault in line for line in taken(cluster(more)).lines)
