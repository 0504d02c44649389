"""The examples that the guides mark with `<!-- lab -->` work, and print what the guides show."""

import pytest
from tests.manual.lab_examples import read_steps, run_examples
from tests.manual.pages import get_page_name, list_pages, read_page

pytestmark = pytest.mark.lab

GUIDES = [page for page in list_pages() if any(read_steps(read_page(page)))]


@pytest.mark.parametrize("page", GUIDES, ids=get_page_name)
def test_examples_print_what_the_page_shows(page, folder, namespaces_allowed):
    for step, output, fault in run_examples(read_page(page), folder.parent):
        assert not fault, f"$ {step.command}\n{output}"
