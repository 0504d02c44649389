"""A client of old, made by what `ccs` of RHEL 6 and luci do: a certificate of its own, and documents without frames."""

import socket
import ssl
from pathlib import Path
from types import TracebackType
from xml.etree import ElementTree as ET

from standfast.ricci.identity import load_or_create_identity

WAIT_S_MAX = 60.0
DECLARATION = '<?xml version="1.0"?>\n'


class OldClient:
    """One connection. `identity` is where its certificate lies, None for none; `address` is where it comes from."""

    def __init__(self, identity: Path | None, port: int, *, address: str = "127.0.0.1") -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # neither of the two looks whom it talks to
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        if identity is not None:
            load_or_create_identity(identity, "client")
            context.load_cert_chain(identity)
        plain = socket.create_connection(("127.0.0.1", port), timeout=WAIT_S_MAX, source_address=(address, 0))
        self._socket = context.wrap_socket(plain)

    def __enter__(self) -> OldClient:
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        self._socket.close()

    def hear(self) -> str:
        """Read until there is a whole document, as they do, and return it; "": the node has hung up."""
        heard = b""
        while data := self._socket.recv(1024):
            heard += data
            try:
                ET.fromstring(heard)
            except ET.ParseError:
                continue
            break
        return heard.decode()

    def say(self, text: str) -> None:
        """Send some text."""
        self._socket.sendall(text.encode())

    def ask(self, function: str, payload: str = "", **attributes: str) -> ET.Element:
        """Send a request, and return the answer."""
        return ET.fromstring(self.ask_text(function, payload, **attributes))

    def ask_text(self, function: str, payload: str = "", **attributes: str) -> str:
        """The same, with the answer as it came."""
        words = "".join(f' {name}="{value}"' for name, value in attributes.items())
        self.say(f'<ricci function="{function}"{words} version="1.0">{payload}</ricci>')
        return self.hear()

    def call(self, module: str, function: str, *variables: str) -> ET.Element:
        """Have one function called, wait for it, and return the module's answer."""
        answer = self.ask(
            "process_batch", f"<batch>{request(module, function, *variables)}</batch>", **{"async": "false"}
        )
        assert answer.get("success") == "0", ET.tostring(answer)
        found = answer.find("batch/module")
        assert found is not None
        return found


def request(module: str, function: str, *variables: str) -> str:
    """Return a call to a module, as it stands in a batch."""
    call = f'<function_call name="{function}">{"".join(variables)}</function_call>'
    return f'<module name="{module}"><request API_version="1.0">{call}</request></module>'


def variable(name: str, kind: str, value: str, content: str = "") -> str:
    """Return a variable."""
    return f'<var mutable="false" name="{name}" type="{kind}" value="{value}">{content}</var>'
