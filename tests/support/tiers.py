"""Assigns every test to one of three tiers, and orders the slowest files.

The default tier (`./run test`) takes a few minutes and needs only the packages that `run` lists for "test".
CI leaves out the long tier: the tests in LONG, and parameters with the marker `long`. The extended tier is everything else.
A pattern is a glob that matches the beginning of a pytest node ID.
"""

import fnmatch
import re
from collections.abc import Iterable

import pytest

TIERS = ("default", "extended", "long")

NEEDS_PACKAGES = (
    "src/*/test_agent_descriptions.py",
    "src/*/test_ccs.py::test_programs_learn",
    "src/*/test_config.py::test_example_is_complete",
    "src/*/test_clone_agent_checks.py",
    "src/*/test_cpio.py",
    "src/*/test_editing_commands.py::test_installed",
    "src/*/test_fact_gathering.py",
    "src/*/test_facts.py",
    "src/*/test_first_stage_drivers.py",
    "src/*/boot/*/test_identity.py",
    "src/*/test_node_metrics.py",
    "src/*/test_node_ocf.py::test_two_disks",
    "src/*/test_node_watchdog.py",
    "src/*/test_pacemaker_only_needs.py",
    "src/*/test_samba_users.py",
    "src/*/test_served_texts.py",
    "src/*/test_takeover_clone_agent_checks.py",
    "tests/golden/place/",
    "tests/golden/ports/",
    "tests/golden/rg_test/*::test_agent_of_the_distribution",
    "tests/manual/test_completion.py",
    "tests/manual/test_manual_pages.py",
    "tests/test_node_settings.py",
    "tests/test_pacemaker_comparison.py",
    "tests/test_packaged_files.py",
    "tests/test_pcs_page.py",
    "tests/test_units.py",
)
"""Fast tests that are extended because they check our output against another package's programs or files."""

SLOW = (
    "tests/boot/",
    "tests/console/",
    "tests/contract/agents/",
    "tests/contract/engines/*corosync",
    "tests/contract/engines/test_engine_churn.py",
    "tests/corosync/",
    "tests/emulated/",
    "tests/fencing/",
    "tests/fuzz/",
    "tests/machines/",
    "tests/monitoring/",
    "tests/processes/",
    "tests/simulation/",
    "tests/test_suite.py",
    "tests/torture/test_torture.py",
)
"""Tests that are extended because they are slow or start real servers, unless they are in REPRESENTATIVE."""

REPRESENTATIVE = (
    "tests/console/test_console_clusters.py",
    "tests/contract/agents/test_fence_lab_agent.py",
    "tests/contract/agents/test_ip_agent.py",
    "tests/contract/agents/test_script_agent.py",
    "tests/corosync/test_fencing_by_hand.py",
    "tests/corosync/test_leaving.py",
    "tests/corosync/test_record.py",
    "tests/corosync/test_restarts.py",
    "tests/processes/daemon/test_daemon_config.py",
    "tests/processes/daemon/test_daemon_restart.py",
    "tests/processes/daemon/test_daemon_services.py",
    "tests/processes/lab/test_lab_fencing.py",
    "tests/simulation/test_seeds.py::*[[]any-1]",
    "tests/simulation/test_seeds.py::*[[]structure-1]",
    "tests/simulation/test_slow_boots.py",
    "tests/test_suite.py::test_every_pattern",
)
"""The sample of SLOW that belongs to the default tier."""

LONG = (
    "tests/boot/test_first_stage.py::test_what_is_not_its_own",
    "tests/corosync/test_adopted_servers.py",
    "tests/corosync/test_cluster_commands.py",
    "tests/corosync/test_console_makes_a_cluster.py",
    "tests/corosync/test_dns_outage.py",
    "tests/corosync/test_everyday_tasks.py",
    "tests/corosync/test_missed_key_switch.py",
    "tests/corosync/test_night.py",
    "tests/corosync/test_packages.py::test_cman_and_rgmanager",
    "tests/corosync/test_packages.py::test_package_of_the_first_release",
    "tests/corosync/test_rolling_reboots.py",
    "tests/corosync/test_rollout.py",
    "tests/corosync/test_storm_of_agents.py",
    "tests/corosync/test_storm_of_links.py::test_cluster_and_service_on_ipv6",
    "tests/corosync/test_storm_of_links.py::test_flapping_link",
    "tests/corosync/test_storm_of_links.py::test_links_",
    "tests/corosync/test_storm_of_starts.py",
    "tests/processes/agents/test_guests.py::test_guest_[tw]",
    "tests/simulation/test_regressions.py::test_all_parts_are_needed",
)
"""Scenarios that cost minutes of CPU time. docs/dev/test-coverage.md says what CI runs instead."""

LONGEST = (
    "test_ansible",
    "test_everyday_tasks",
    "test_cluster_commands",
    "test_up_and_down",
    "test_console_makes_a_cluster",
    "test_booted_nodes",
    "test_adopted_servers",
    "test_missed_key_switch",
    "test_slow_join",
    "test_daemon_watchdog",
    "test_engine_contract",
    "test_changes",
    "test_dns_outage",
    "test_up_outdated",
    "test_orders_of_upgrade",
    "test_storm_of_links",
    "test_storm_of_processes",
    "test_corosync_engine",
    "test_lab_machines",
    "test_lab_end",
    "test_upgrade",
    "test_first_clusters",
    "test_boot_server",
    "test_daemon_cman",
    "test_fencing_of_whole_nodes",
    "test_guests",
    "test_faulty_fence_devices",
    "test_engine_churn",
    "test_daemon_socket",
    "test_daemon_end",
    "test_arbiters",
    "test_daemon_votes",
    "test_daemon_start",
    "test_daemon_plan",
    "test_packages",
    "test_first_stage",
    "test_console_rights",
    "test_rollout",
    "test_boot_mistakes",
    "test_first_start",
    "test_nodes_without_disks",
    "test_console_journey",
    "test_torture",
    "test_watched_cluster",
)
"""Lab test files that take over a minute. They start first, so that no worker is left running alone at the end."""


def compile_patterns(*patterns: str) -> re.Pattern[str]:
    """Return an expression that matches the node IDs that begin with any of the patterns."""
    return re.compile("|".join(fnmatch.translate(f"{pattern}*") for pattern in patterns))


_LONG = compile_patterns(*LONG)
_EXTENDED = compile_patterns(*NEEDS_PACKAGES, *SLOW)
_REPRESENTATIVE = compile_patterns(*REPRESENTATIVE)


def get_tier(item: pytest.Item) -> str:
    """Return the tier of a test."""
    if _LONG.match(item.nodeid) or item.get_closest_marker("long"):
        return "long"
    return (
        "extended" if _EXTENDED.match(item.nodeid) and not _REPRESENTATIVE.match(item.nodeid) else "default"
    )


def mark_long_after(count: int, values: Iterable[object]) -> list[object]:
    """Return the parameters of a test, with all but the first `count` in the long tier."""
    return [pytest.param(one, marks=[pytest.mark.long] * (n >= count)) for n, one in enumerate(values)]
