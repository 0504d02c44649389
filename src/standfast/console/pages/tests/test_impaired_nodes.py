"""An impaired node on the console's pages."""

from msgspec.structs import replace

from standfast.console.pages.tests.example_clusters import NOW_MS
from standfast.console.pages.tests.test_verbs_and_previews import make_cluster
from standfast.console.pages.tests.visitor import Visitor


def test_only_the_impaired_node_is_marked(tmp_path):
    shop = make_cluster()
    first, *others = shop.status.nodes
    status = replace(shop.status, nodes=(replace(first, impairment="its disk is slow"), *others))
    visitor = Visitor(tmp_path, (replace(shop, status=status),), NOW_MS)
    pages = [visitor.get(f"/clusters/shop{path}")[1] for path in ("", "/nodes/a", "/nodes/b")]
    assert ["online, impaired" in page for page in pages] == [True, True, False]
