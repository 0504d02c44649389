"""Which tests `./run quick` chooses for a change."""

from tests.runner.quick import chosen_tests, imports_of

SOURCES = {
    "src/house/wall.py": "",
    "src/house/room.py": "from house.wall import brick\n",
    "src/house/roof.py": "def late():\n    from house import (\n        room,\n    )\n",
    "src/house/tests/test_wall.py": "from house.wall import brick\n",
    "src/house/tests/test_roof.py": "from house.roof import late\n",
    "src/house/tests/test_door.py": "from house.door import knob\n",
    "tests/test_page.py": 'PAGE = "docs/house.md"\n',
}


def test_dependents_of_a_change_are_tested_nearest_first() -> None:
    assert chosen_tests(["src/house/wall.py"], SOURCES) == [
        "src/house/tests/test_wall.py",
        "src/house/tests/test_roof.py",
    ]
    assert chosen_tests(["src/house/roof.py"], SOURCES) == ["src/house/tests/test_roof.py"]
    assert chosen_tests(["src/house/tests/test_door.py"], SOURCES) == ["src/house/tests/test_door.py"]


def test_conftest_affects_the_tests_below_it():
    assert chosen_tests(["tests/conftest.py"], SOURCES) == ["tests/test_page.py"]


def test_a_page_is_tested_by_who_names_it() -> None:
    assert chosen_tests(["docs/house.md"], SOURCES) == ["tests/test_page.py"]
    assert chosen_tests(["README.md"], SOURCES) == []


def test_modules_are_found_in_every_form_of_import() -> None:
    text = "from a.b import (\n    c as d,  # why\n    e,\n)\n    from a import f\n"
    assert imports_of(text, {"a.b.c", "a.b.e", "a.f", "a.g", "a.b"}) == {"a.b", "a.b.c", "a.b.e", "a.f"}
