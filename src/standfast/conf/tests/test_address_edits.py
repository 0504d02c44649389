"""An endpoint that names a virtual IP follows a change of that address."""

import pytest

from standfast.conf.edit.resource_edits import require_resource, set_resource
from standfast.conf.edit.service_edits import require_service
from standfast.conf.syntax.parse import parse

CONF = """<cluster name="c" config_version="1"><rm><service name="web"><ip address="{address}">
<endpoint name="page" url="http://{host}:8000/health"/></ip><endpoint name="port" tcp="{host}:80"/>
<endpoint name="other" tcp="10.0.0.11:80"/></service></rm></cluster>"""


@pytest.mark.parametrize(("address", "host"), [("10.0.0.2/24", "10.0.0.2"), ("fd00::2", "[fd00::2]")])
def test_endpoints_follow_a_changed_address(address: str, host: str) -> None:
    document = parse("f", CONF.format(address="10.0.0.1/24", host="10.0.0.1").encode())
    resource = require_resource(require_service(document, "web"), "ip")
    assert set_resource(document, resource, {"address": address}).text == CONF.format(
        address=address, host=host
    )
