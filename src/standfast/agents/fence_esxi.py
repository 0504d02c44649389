"""fence_esxi: powers virtual machines of VMware ESXi and vCenter off and on, through their SOAP interface.

It takes the configuration of the agent of that name that older clusters have: server, username, password, operation, vmname.
"""

import hashlib
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.client import HTTPException
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from standfast.agents.fence.fence_agent import (
    ACTION,
    DELAY,
    POWER_TIMEOUT,
    FenceAgentMetadata,
    FenceError,
    FenceOption,
    Options,
    Streams,
    perform_fencing,
    read_seconds_option,
    run_fence_agent,
)
from standfast.agents.fence.fence_login import ADDRESS, PASSWORD, PASSWORD_SCRIPT, USERNAME, resolve_password
from standfast.agents.fence.fence_power import POWER_ACTIONS, Power, perform_power_action
from standfast.alerting.tls_context import create_client_context
from standfast.linux.waiting import repeat_until

MACHINES_MAX = 100_000  # further machines are not searched
TASK_POLL_S = 0.2  # polling interval for a running task
_PROPERTIES = (
    "name",
    "config.uuid",
    "config.template",
    "config.files.vmPathName",
    "runtime.powerState",
    "runtime.connectionState",
)

_ACTION = replace(ACTION, old=("option", "operation"), default=None)
_PLUG = FenceOption(
    "plug",
    "n",
    "The virtual machine: its name, UUID, or path of its vmx file",
    old=("port", "vmname"),
    required=True,
)
_PORT = FenceOption("ipport", "u", "TCP port of the API", content="integer", default="443")
_DATACENTER = FenceOption("datacenter", "c", "Look for the machine in this datacenter only")
_INSECURE = FenceOption(
    "ssl_insecure",
    "z",
    "Skip certificate verification; this exposes the password to attackers on the network",
    content="boolean",
)
_CA = FenceOption("ssl_ca", "C", "CA certificate file for verifying the server")
_FINGERPRINT = FenceOption("ssl_fingerprint", "f", "SHA-256 fingerprint of the server's own certificate")
_ANSWER = FenceOption(
    "login_timeout", "x", "Wait X seconds for a response from the server", content="second", default="10"
)

AGENT = FenceAgentMetadata(
    name="fence_esxi",
    shortdesc="Fence agent for VMware ESXi and vCenter",
    longdesc="fence_esxi powers off a virtual machine, waits for the task, and polls until the machine is off. "
    "The server's certificate is verified.",
    options=(
        _ACTION,
        ADDRESS,
        _PORT,
        USERNAME,
        PASSWORD,
        PASSWORD_SCRIPT,
        _PLUG,
        _DATACENTER,
        _CA,
        _FINGERPRINT,
        _INSECURE,
        _ANSWER,
        DELAY,
        POWER_TIMEOUT,
    ),
    actions=POWER_ACTIONS,
)


class Machine(Struct, frozen=True):
    """One virtual machine; `reference` is the server's object."""

    name: str
    uuid: str
    vmx: str
    reference: Any


class Esxi:
    """The virtual machines of a server, behind a session."""

    def __init__(self, content: Any, datacenter: str | None, limit_s: float) -> None:
        """`content` is the server's ServiceContent; `limit_s` bounds a task."""
        self._content = content
        self._datacenter = datacenter
        self._limit_s = limit_s
        self._found: dict[str, Machine] = {}

    def power(self, plug: str) -> Power:
        """Ask for a machine's state; one whose host does not answer is neither on nor off."""
        runtime = self._find_machine(plug).reference.runtime
        if runtime.connectionState != "connected":
            raise FenceError(f"the state of '{plug}' is not known: it is {runtime.connectionState}")
        return Power.OFF if runtime.powerState == "poweredOff" else Power.ON

    def switch(self, plug: str, wanted: Power) -> None:
        """Begin a power task and wait for its end."""
        machine = self._find_machine(plug).reference
        task = machine.PowerOffVM_Task() if wanted is Power.OFF else machine.PowerOnVM_Task()
        busy = {"queued", "running"}
        info = repeat_until(
            lambda: task.info, lambda info: info.state not in busy, self._limit_s, TASK_POLL_S
        )
        if info.state in busy:
            raise FenceError(f"the server did not finish the task within {self._limit_s:.0f} s")
        # The task fails if the machine is already in that state; the caller verifies the state anyway.
        if info.state == "error" and "InvalidPowerState" not in type(info.error).__name__:
            raise FenceError(f"the server refused: {_describe_fault(info.error)}")

    def plugs(self) -> tuple[str, ...]:
        """Return the names of all machines."""
        return tuple(machine.name for machine in self._list_machines())

    def _find_machine(self, plug: str) -> Machine:
        if plug not in self._found:
            fitting = [m for m in self._list_machines() if plug in {m.name, m.uuid, m.vmx}]
            if not fitting:
                raise FenceError(f"there is no virtual machine '{plug}'")
            if len(fitting) > 1:
                which = ", ".join(m.vmx for m in fitting)
                raise FenceError(
                    f"{len(fitting)} virtual machines are called '{plug}'; specify one of: {which}"
                )
            self._found[plug] = fitting[0]
        return self._found[plug]

    def _list_machines(self) -> Iterator[Machine]:
        from pyVmomi import vim, vmodl

        content, query = self._content, vmodl.query.PropertyCollector
        view = content.viewManager.CreateContainerView(self._find_search_root(), [vim.VirtualMachine], True)
        path = query.TraversalSpec(name="view", path="view", skip=False, type=vim.view.ContainerView)
        wanted = query.FilterSpec(
            objectSet=[query.ObjectSpec(obj=view, skip=True, selectSet=[path])],
            propSet=[query.PropertySpec(type=vim.VirtualMachine, pathSet=list(_PROPERTIES))],
        )
        rows = content.propertyCollector.RetrieveContents([wanted])
        for row in rows[:MACHINES_MAX]:
            known = {entry.name: entry.val for entry in row.propSet}
            if not known.get("config.template"):
                yield Machine(
                    name=known.get("name", ""),
                    uuid=known.get("config.uuid", ""),
                    vmx=known.get("config.files.vmPathName", ""),
                    reference=row.obj,
                )

    def _find_search_root(self) -> Any:
        if self._datacenter is None:
            return self._content.rootFolder
        for entity in self._content.rootFolder.childEntity:
            if entity.name == self._datacenter:
                return entity
        raise FenceError(f"there is no datacenter '{self._datacenter}'")


def _perform_action(action: str, options: Options, streams: Streams) -> int:
    limit_s = max(1.0, read_seconds_option(options, POWER_TIMEOUT))
    with _open_session(options) as content:
        device = Esxi(content, options.get(_DATACENTER.name), limit_s)
        return perform_power_action(device, action, options, streams)


@contextmanager
def _open_session(options: Options) -> Iterator[Any]:
    """Open a session and always log out. Server and network errors become FenceError."""
    try:
        from pyVim.connect import Disconnect, SmartConnect
        from pyVmomi import vmodl
    except ImportError:
        raise FenceError(
            f"pyVmomi is not installed; install it with: {sys.executable} -m pip install 'standfast[vmware]'"
        ) from None
    host, name = options.get(ADDRESS.name), options.get(USERNAME.name)
    if host is None or name is None:
        raise FenceError("You have to set ip and username\nPlease use '-h' for usage")
    port, answer_s = int(read_seconds_option(options, _PORT)), max(1.0, read_seconds_option(options, _ANSWER))
    socket.setdefaulttimeout(answer_s)
    try:
        session = SmartConnect(
            host=host,
            port=port,
            user=name,
            pwd=resolve_password(options),
            sslContext=_build_tls_context(host, port, options),
        )
        try:
            yield session.RetrieveContent()
        finally:
            Disconnect(session)
    except ssl.SSLCertVerificationError as failure:
        raise FenceError(
            f"{host}: its certificate is not trusted ({failure.verify_message}); set ssl_ca to the CA "
            "certificate file, or set ssl_fingerprint"
        ) from None
    except TimeoutError:
        raise FenceError(f"{host}: no answer within {answer_s:.0f} s") from None
    except (OSError, HTTPException) as failure:
        raise FenceError(f"{host}: {failure}") from None
    except vmodl.MethodFault as fault:
        raise FenceError(f"{host}: {_describe_fault(fault)}") from None


def _build_tls_context(host: str, port: int, options: Options) -> ssl.SSLContext:
    """Return the TLS context that verifies the server's certificate."""
    wanted = options.get(_FINGERPRINT.name)
    if wanted is not None:
        certificate = ssl.get_server_certificate((host, port))
        found = hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate)).hexdigest()
        if found != wanted.replace(":", "").lower():
            raise FenceError(f"{host}: its certificate has a different fingerprint: {found}")
        context = create_client_context(cadata=certificate)
        context.verify_flags |= ssl.VerifyFlags.VERIFY_X509_PARTIAL_CHAIN
        context.check_hostname = False  # the certificate is pinned
        context.set_ciphers("DEFAULT:@SECLEVEL=1")  # old hosts have short keys
        return context
    context = create_client_context(cafile=options.get(_CA.name))
    if options.get(_INSECURE.name, "0").lower() in {"1", "yes", "on", "true"}:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def _describe_fault(fault: Any) -> str:
    """Describe a fault by its type and, if the server sent one, its message."""
    kind = type(fault).__name__.rpartition(".")[2]
    return f"{kind}: {fault.msg}" if getattr(fault, "msg", "") else kind


main = partial(perform_fencing, AGENT, _perform_action)
run = partial(run_fence_agent, main)


if __name__ == "__main__":
    run()
