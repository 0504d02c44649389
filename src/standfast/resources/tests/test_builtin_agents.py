"""Our own agents' metadata: known without parsing, and printed so that it reads back the same."""

import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.agent_traits import BUILTIN_TRAITS, Trait, select_builtin_types
from standfast.resources.agent import LEVEL_MAX, Action, AgentMetadata, ChildTypeOrdering, Parameter
from standfast.resources.builtin import BUILTIN_AGENTS, render_metadata
from standfast.resources.builtin_iscsi import ISCSI
from standfast.resources.builtin_programs import PROGRAMS
from standfast.resources.builtin_servers import APPLICATIONS
from standfast.resources.builtin_storage import STORAGE
from standfast.resources.metadata import parse_metadata

_TEXT = st.text(
    st.characters(codec="utf-8", exclude_categories=["Cc", "Cs"], exclude_characters="\ufffe\uffff")
)
_NAMES = st.from_regex(r"[a-z_][a-z0-9_.-]{0,6}", fullmatch=True)
_ATTRIBUTE = st.text(st.sampled_from("a<>&\"' \t\n"), max_size=5) | _TEXT


@st.composite
def _parameters(draw: st.DrawFn, name: str) -> Parameter:
    inherit = draw(st.none() | _NAMES)
    free = inherit is None
    return Parameter(
        name=name,
        unique=free and draw(st.booleans()),
        required=free and draw(st.booleans()),
        inherit=inherit,
        reconfig=draw(st.booleans()),
        default=draw(st.none() | _ATTRIBUTE),
        content=draw(st.sampled_from(["string", "boolean", "integer"])),
        shortdesc=" ".join(draw(_TEXT).split()),
    )


@st.composite
def _agents(draw: st.DrawFn) -> AgentMetadata:
    names = draw(st.lists(_NAMES, unique=True, max_size=4))
    word = draw(st.sampled_from(["status", "monitor"]))
    checks = draw(st.lists(st.integers(0, 30), unique=True, min_size=1, max_size=3))
    seconds = st.integers(0, 99_999)
    levels = st.integers(0, LEVEL_MAX)
    return AgentMetadata(
        type=draw(_NAMES.filter(lambda name: name != "action")),
        parameters=tuple(draw(_parameters(name)) for name in names),
        actions=(
            Action(name="start", timeout_s=draw(seconds)),
            *(
                Action(name="status", depth=d, timeout_s=draw(seconds), interval_s=draw(seconds))
                for d in checks
            ),
        ),
        children=tuple(
            ChildTypeOrdering(
                type=draw(_NAMES), start=draw(levels), stop=draw(levels), forbid=draw(st.booleans())
            )
            for _ in range(draw(st.integers(0, 3)))
        ),
        maxinstances=draw(st.integers(0, 9)),
        init_on_add=draw(st.booleans()),
        destroy_on_delete=draw(st.booleans()),
        status_word=word,
        shortdesc=" ".join(draw(_TEXT).split()),
    )


@pytest.mark.parametrize("agent", BUILTIN_AGENTS.values(), ids=BUILTIN_AGENTS)
def test_own_metadata_reads_back_as_the_same_record(agent: AgentMetadata) -> None:
    assert parse_metadata(render_metadata(agent).encode()) == agent


@given(_agents())
def test_any_metadata_reads_back_as_the_same_record(agent: AgentMetadata) -> None:
    assert parse_metadata(render_metadata(agent).encode()) == agent


def test_each_type_is_declared_once() -> None:
    assert len(BUILTIN_AGENTS) == 3 + len(STORAGE) + len(ISCSI) + len(APPLICATIONS) + len(PROGRAMS)


def test_each_type_has_a_row_in_the_table_of_traits() -> None:
    assert BUILTIN_TRAITS.keys() == BUILTIN_AGENTS.keys(), "edit conf/agent_traits.py"


@pytest.mark.parametrize(("parameter", "trait"), [("mountpoint", Trait.MOUNT), ("device", Trait.USES_DEVICE)])
def test_type_with_a_trait_has_the_parameter_that_the_checks_read(parameter: str, trait: Trait) -> None:
    for resource_type in select_builtin_types(trait):
        assert parameter in {declared.name for declared in BUILTIN_AGENTS[resource_type].parameters}


def test_service_has_the_levels_of_the_original_and_disks_first() -> None:
    iscsi, drbd, *others = BUILTIN_AGENTS["service"].children
    assert (iscsi.type, iscsi.start, iscsi.stop) == ("iscsi-import", 1, 10)
    assert (drbd.type, drbd.start, drbd.stop) == ("drbd", 1, 9)
    levels = " ".join(f"{child.type} {child.start}/{child.stop}" for child in others)
    assert levels == (
        "lvm 1/9 fs 2/8 clusterfs 3/7 netfs 4/6 nfsexport 5/5 nfsclient 6/4 ip 7/2 directory 8/6 smb 8/3 script 9/1"
    )


def test_policy_attributes_of_a_service_may_change_while_it_runs() -> None:
    assert [one.name for one in BUILTIN_AGENTS["service"].parameters if not one.reconfig] == [
        "name",
        "nfslock",
    ]


def test_metadata_of_script_is_printed_as_the_agent_api_wants_it() -> None:
    assert (
        render_metadata(BUILTIN_AGENTS["script"])
        == """<?xml version="1.0"?>
<resource-agent name="script" version="1.0">
  <version>1.0</version>
  <shortdesc lang="en">A program controlled by an LSB init script</shortdesc>
  <parameters>
    <parameter name="name" unique="1" primary="1">
      <shortdesc lang="en">A name for the script</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="file" unique="1" required="1">
      <shortdesc lang="en">Absolute path of a script that implements start, stop and status</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="shutdown_wait" reconfig="1">
      <shortdesc lang="en">Seconds to wait before killing the program (default: the whole stop timeout)</shortdesc>
      <content type="integer"/>
    </parameter>
    <parameter name="kill" reconfig="1">
      <shortdesc lang="en">no: fail the stop instead of killing processes that do not exit in time</shortdesc>
      <content type="boolean"/>
    </parameter>
    <parameter name="service_name" inherit="service%name">
      <shortdesc lang="en">The service's name</shortdesc>
      <content type="string"/>
    </parameter>
  </parameters>
  <actions>
    <action name="start" timeout="0"/>
    <action name="stop" timeout="0"/>
    <action name="status" timeout="0" interval="30"/>
    <action name="monitor" timeout="0" interval="30"/>
    <action name="meta-data" timeout="0"/>
    <action name="validate-all" timeout="0"/>
  </actions>
  <special tag="rgmanager">
    <attributes/>
  </special>
</resource-agent>
"""
    )


def test_primary_parameter_is_printed_as_such() -> None:
    assert '<parameter name="address" unique="1" primary="1">' in render_metadata(BUILTIN_AGENTS["ip"])


def test_own_metadata_is_known_without_loading_lxml() -> None:
    program = "import sys, standfast.resources.builtin; sys.exit('lxml' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
