"""A cluster test measures outages at the endpoints."""

import time

from tests.support.waiting import eventually

from standfast.cli.acceptance.endpoint_watch import EndpointWatch
from standfast.resources.endpoint import parse_endpoint


def test_outage_lasts_until_the_endpoint_answers_again(tmp_path):
    (tmp_path / "web").touch()
    watch = EndpointWatch(
        {
            name: [parse_endpoint({"command": f"/usr/bin/test -e {tmp_path / name}", "timeout": "60"})]
            for name in ("web", "disabled")
        }
    )
    with watch.run_checks():
        (tmp_path / "web").unlink()
        eventually(lambda: watch.list_interrupted_services() and watch.measure_gaps_ms()["web"] > 300)
        down_s, down_ms = time.monotonic(), watch.measure_gaps_ms()["web"]
        assert "of web: exit status 1" in watch.describe_unanswered(down_s)
        (tmp_path / "web").touch()
        eventually(lambda: not watch.describe_unanswered(down_s))
    assert watch.measure_gaps_ms()["web"] > down_ms
    assert watch.list_interrupted_services() == watch.measure_gaps_ms().keys() == {"web"}
