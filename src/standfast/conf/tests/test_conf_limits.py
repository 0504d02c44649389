"""A cluster.conf past a limit is refused with that limit, however much more it holds."""

from standfast.conf.checks.validate import FINDINGS_MAX, FINDINGS_SHOWN
from standfast.conf.load import load
from standfast.conf.syntax.parse import TAGS_MAX


def load_cluster_with(elements="", node_elements=""):
    node = f'<clusternode name="vapp1" nodeid="1">{node_elements}</clusternode>'
    text = f'<cluster name="shop" config_version="1"><clusternodes>{node}</clusternodes>{elements}</cluster>'
    return load("f", text.encode())


def build_attributes(count):
    return "".join(f'<attribute name="a{number}" value="{"x" * 4000}"/>' for number in range(count))


def test_file_with_too_many_tags_is_refused():
    assert load_cluster_with("<x/>" * TAGS_MAX).lines == (
        f"f: error: file has more than {TAGS_MAX} tags [I83]",
    )


def test_validation_stops_after_too_many_findings():
    loaded = load_cluster_with("<x/>" * (FINDINGS_MAX + 1))

    assert loaded.cluster is None
    assert f"more than {FINDINGS_MAX} errors and warnings" in loaded.lines[0]
    assert len(loaded.lines) == 1 + FINDINGS_SHOWN


def test_file_with_many_warnings_is_valid():
    assert load_cluster_with("<x/>" * 1000).cluster is not None


def test_attributes_of_a_node_are_limited():
    assert load_cluster_with(node_elements=build_attributes(30)).cluster is not None
    assert "the attributes of vapp1 exceed 128 KiB" in "".join(
        load_cluster_with(node_elements=build_attributes(50)).lines
    )
