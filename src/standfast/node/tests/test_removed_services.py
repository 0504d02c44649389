"""A daemon keeps nothing of a removed service once it has stopped."""

import gc
import weakref

from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, load_config
from standfast.node.tests.test_runner_safety import A, run_on_host


def remove_all_services(host):
    for version in (2, 3):
        host.services.set_config(load_config("", EMPTY_NODES, version).cluster)


def test_runner_is_freed_only_after_its_service_has_stopped(tmp_path):
    async def scenario(host):
        host.configure('<part name="web"/>')
        runner = weakref.ref(host.services.get_runner(A))
        runner().start()
        remove_all_services(host)
        assert (await host.events.get()).ok
        remove_all_services(host)
        assert host.services.get_runner(A) is runner()

        assert (await host.run_task(A, "stop")).ok
        remove_all_services(host)
        gc.collect()
        assert (runner(), list(host.place.running_trees.iterdir())) == (None, [])

    run_on_host(tmp_path, scenario)
