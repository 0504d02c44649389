"""What the agent reads in Tomcat's files."""

import pytest

from standfast.agents.servers.tomcat import generate_server_xml, list_ajp_ports, parse_shell_variables


def test_variables_are_read_as_a_shell_reads_them() -> None:
    text = """# JAVA_OPTS=-Xnothing
export JAVA_HOME=/usr/lib/jvm/java-17
JAVA_OPTS="-Djava.awt.headless=true"  # as Debian has it
JAVA_OPTS="${JAVA_OPTS} -agentlib:jdwp=transport=dt_socket"
CATALINA_OPTS=$NOWHERE-Xmx64m
if [ -r more ]; then
"""
    assert parse_shell_variables(text) == {
        "JAVA_HOME": "/usr/lib/jvm/java-17",
        "JAVA_OPTS": "-Djava.awt.headless=true -agentlib:jdwp=transport=dt_socket",
        "CATALINA_OPTS": "-Xmx64m",
    }


def test_variable_that_cannot_be_read_is_named() -> None:
    with pytest.raises(ValueError, match="JAVA_OPTS: No closing quotation"):
        parse_shell_variables('JAVA_OPTS="-Xmx64m\n')


def test_wildcard_connectors_of_both_families_become_one() -> None:
    text = b'<Server><Service><Connector port="80" address="0.0.0.0"/><Connector port="80" address="::"/></Service></Server>'
    assert generate_server_xml(text, ["10.1.4.150"]).count(b"<Connector") == 1


def test_ports_with_ajp_are_known_by_their_protocol() -> None:
    text = b"""<Server><Service name="x">
<Connector port="8080"/><Connector port="8009" protocol="AJP/1.3"/>
<Connector port="8010" protocol="org.apache.coyote.ajp.AjpNio2Protocol"/><Connector port="${port}" protocol="AJP/1.3"/>
</Service></Server>"""
    assert list_ajp_ports(text) == {8009, 8010}
