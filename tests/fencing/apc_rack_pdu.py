"""Serves virtualpdu, OpenStack's emulator of an APC rack PDU, with outlets that feed a lab's nodes.

It runs on the system's Python. Usage: apc_rack_pdu.py ADDRESS COMMUNITY POWER_SOCKET NODE...
"""

import socket
import sys

from pyasn1.type import univ
from virtualpdu import core
from virtualpdu.pdu import apc_rackpdu, pysnmp_handler, static_info, sysObjectID

ADDRESS, COMMUNITY, POWER_SOCKET, *NODES = sys.argv[1:]
# virtualpdu calls itself the next model, for which fence_apc_snmp reads a table that virtualpdu does not have.
RACK_PDU = "1.3.6.1.4.1.318.1.3.4.5"


class LabDriver:
    """Switches the lab's nodes, in place of virtualpdu's driver for libvirt."""

    def power_on(self, name):
        self._ask("on", name)

    def power_off(self, name):
        self._ask("off", name)

    def get_power_state(self, name):
        return core.POWER_ON if self._ask("status", name) == b"on" else core.POWER_OFF

    def _ask(self, action, name):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(POWER_SOCKET)
            connection.sendall(f"{action} {name}\n".encode())
            return connection.recv(1024).split()[1]


class RackPdu(apc_rackpdu.APCRackPDU):
    general_features = (
        *apc_rackpdu.APCRackPDU.general_features,
        static_info(sysObjectID, univ.ObjectIdentifier(RACK_PDU)),
    )


outlets = {("pdu", number): name for number, name in enumerate(NODES, 1)}
pdu = RackPdu("pdu", core.Core(LabDriver(), outlets, store={}, default_state=core.POWER_OFF))
pysnmp_handler.SNMPPDUHarness(pdu, ADDRESS, 161, snmp_versions=["1", "2c"], community=COMMUNITY).run()
