"""Real-time processes that spin in a lab cannot starve the host."""

import sys

import pytest
from tests.corosync.booted import some_machines
from tests.corosync.machines import machines, short_folder
from tests.corosync.storm_lab import need_corosync

pytestmark = [pytest.mark.lab, pytest.mark.timing]

SPINNER = """
import os, threading, time
from standfast.lab.realtime_guard import INTERVAL_S

def spin():  # knet, too, works in threads
    while os.sched_getscheduler(0) == os.SCHED_RR and time.process_time() < 5 * INTERVAL_S:
        pass
    print("spinning:", os.sched_getparam(0).sched_priority)

os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(99))
time.sleep(2.5 * INTERVAL_S)  # the guard must leave an idle process alone
print("idle:", os.sched_getparam(0).sched_priority)
threading.Thread(target=spin).start()
"""


def test_process_in_a_lab_keeps_its_priority_until_it_spins():
    need_corosync()
    with short_folder() as directory, machines(directory, 2) as (node, _):
        assert node.must(sys.executable, "-c", SPINNER) == "idle: 99\nspinning: 0\n"


def test_process_on_a_booted_machine_keeps_its_priority_until_it_spins():
    with some_machines(1) as (node,):
        node.install_free()
        node.power_on()
        assert node.must(sys.executable, "-c", SPINNER) == "idle: 99\nspinning: 0\n"
