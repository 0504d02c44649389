import pytest
from tests.support.call_counts import calls_in

from standfast.conf.edit.diff import diff_configurations, diff_outlines
from standfast.conf.syntax.parse import parse, read_outline

OLD = """<cluster name="c" config_version="1">
<clusternodes><clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/></clusternodes>
<fencedevices><fencedevice name="p" agent="fence_ipmilan" ip="10.0.0.1" passwd="canary1"/></fencedevices>
<rm><service name="web"><ip address="10.1.4.150"/><script ref="http"/><x/><x/></service></rm>
</cluster>"""


@pytest.mark.parametrize(
    ("old", "new", "lines"),
    [
        ('config_version="1"', 'config_version="2"', ()),
        ('name="c"', 'name="d"', ('name "c" becomes "d"',)),
        ('<clusternode name="b" nodeid="2"/>', "", ("clusternodes/clusternode b is removed",)),
        ("</clusternodes>", '<clusternode name="c"/></clusternodes>', ("clusternodes/clusternode c is added",)),
        ('nodeid="2"', 'nodeid="2" votes="3"', ('clusternodes/clusternode b: votes (not set) becomes "3"',)),
        ("canary1", "canary2", ("fencedevices/fencedevice p: passwd **** becomes ****",)),
        ('<ip address="10.1.4.150"/>', '<ip address="10.1.4.151"/>', (
            "rm/service web/ip 10.1.4.151 is added", "rm/service web/ip 10.1.4.150 is removed",
        )),
        ("<x/><x/>", '<x/><x y="1"/>', ('rm/service web/x (2): y (not set) becomes "1"',)),
        ("<x/><x/>", "<!-- canary --><x/>\n<x/>", ()),
        ("<rm>", '<rm><healthchecks><healthcheck attribute="up" link="lo"/></healthchecks>', (
            "rm/healthchecks/healthcheck up is added",
        )),
        ("<rm>", "<rm><healthchecks/>", ("rm/healthchecks is added",)),
        ('<ip address="10.1.4.150"/><script ref="http"/>', '<script ref="http"/><ip address="10.1.4.150"/>', (
            "rm/service web: the order of resources becomes script http, ip 10.1.4.150, x, x (2)",
        )),
        ('<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/>',
         '<clusternode name="b" nodeid="2"/><clusternode name="a" nodeid="1"/>', ()),
    ],
)  # fmt: skip
def test_differences_are_reported_by_place_and_without_secrets(
    old: str, new: str, lines: tuple[str, ...]
) -> None:
    assert OLD.count(old) == 1
    assert (
        diff_configurations(parse("old", OLD.encode()), parse("new", OLD.replace(old, new).encode())) == lines
    )
    assert (
        tuple(one.line for one in diff_outlines(read_outline(OLD), read_outline(OLD.replace(old, new))))
        == lines
    )


def test_of_a_long_file_only_what_differs_is_looked_into() -> None:
    def calls(resources: int) -> int:
        inside = '<script name="s" file="/s"/>' * resources
        old = OLD.replace("<rm>", f'<rm><service name="large">{inside}</service>')
        before, after = read_outline(old), read_outline(old.replace("10.1.4.150", "10.1.4.151"))
        return calls_in(lambda: tuple(diff_outlines(before, after)))

    assert calls(1000) <= calls(1)
