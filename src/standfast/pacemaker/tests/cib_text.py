"""Builds small CIBs for the constructs that pcs cannot write, or that would need a file each."""

from standfast.conf.load import load
from standfast.conf.syntax.document import walk
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.write import render_xml_node
from standfast.pacemaker.corosync import parse_corosync_conf
from standfast.pacemaker.findings import Verdict
from standfast.pacemaker.parse import parse_cib
from standfast.pacemaker.translate import translate


def pairs(element, owner, settings):
    """Return a block of nvpairs from "name=value name=value"."""
    rows = (word.partition("=") for word in settings.split())
    inside = "".join(
        f'<nvpair id="{owner}-{name}" name="{name}" value="{value}"/>' for name, _, value in rows
    )
    return f'<{element} id="{owner}-{element}">{inside}</{element}>' if inside else ""


def primitive(name, meta="", parameters="", inside="", agent='class="ocf" provider="heartbeat" type="Dummy"'):
    blocks = pairs("meta_attributes", name, meta) + pairs("instance_attributes", name, parameters)
    return f'<primitive id="{name}" {agent}>{blocks}{inside}</primitive>\n'


def device(name, parameters, agent="fence_xvm"):
    return primitive(name, "", parameters, agent=f'class="stonith" type="{agent}"')


def operations(*attributes):
    inside = "".join(f'<op id="op{number}" {one}/>' for number, one in enumerate(attributes))
    return f"<operations>{inside}</operations>"


def group(name, *members, meta=""):
    return f'<group id="{name}">{pairs("meta_attributes", name, meta)}{"".join(members)}</group>'


def clone(name, inside, meta=""):
    return f'<clone id="{name}">{pairs("meta_attributes", name, meta)}{inside}</clone>'


def build_cib(
    resources="", constraints="", *, properties="", nodes=None, more="", schema="3.9", fencing=None
):
    """Return a CIB, by default with the nodes n1 to n3 and one fence device for all."""
    listed = "".join(f'<node id="{n}" uname="n{n}"/>' for n in (1, 2, 3)) if nodes is None else nodes
    return (
        f'<cib validate-with="pacemaker-{schema}"><configuration>\n'
        f"<crm_config>{pairs('cluster_property_set', 'option', properties)}</crm_config>\n<nodes>{listed}</nodes>\n"
        f"<resources>{device('power', '') if fencing is None else fencing}{resources}</resources>\n"
        f"<constraints>{constraints}</constraints>{more}</configuration></cib>"
    )


def import_text(cib, corosync=None):
    """Translate a CIB, and check that the result is valid unless the report says otherwise."""
    section = None if corosync is None else parse_corosync_conf("corosync.conf", corosync.encode())
    translation = translate(parse_cib("cib.xml", cib.encode()), section)
    loaded = load("cluster.conf", translation.text.encode())
    assert loaded.cluster is not None or translation.verdict is Verdict.UNSUPPORTED, loaded.lines
    return translation


def import_cib(*arguments, **keywords):
    return import_text(build_cib(*arguments, **keywords))


def find_elements(translation, *names):
    """Return the elements with these names, each as one line of XML."""
    found = (one for one in walk(parse("cluster.conf", translation.text.encode()).root) if one.name in names)
    return [render_xml_node(one, unit="", end="") for one in found]


def list_rules(translation):
    """Return the rules of all services as "SERVICE <element .../>"."""
    services = [one for one in walk(parse("c", translation.text.encode()).root) if one.name == "service"]
    return [
        f"{service.get('name')} {render_xml_node(rule)}"
        for service in services
        for rule in service.elements("colocate", "separate", "after", "require", "prefer", "demand")
    ]


def list_inexact(translation):
    """Return the findings that are not exact, as "VERDICT ID: TEXT"."""
    return [
        f"{one.verdict} {one.source.id}: {one.text}"
        for one in translation.findings
        if one.verdict is not Verdict.EXACT
    ]


def assert_findings(translation, *beginnings):
    """Check that the findings that are not exact begin with these texts. Skip the one that all promotable clones have."""
    found = [one for one in list_inexact(translation) if "does not replace a working primary" not in one]
    assert len(found) == len(beginnings), found
    assert all(map(str.startswith, found, beginnings, strict=False)), found
