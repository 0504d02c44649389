"""Finds this machine's firewall, and the command that opens ports in it.

Source: firewall-cmd(1), ufw(8), nft(8), iptables(8).
"""

import re
from collections.abc import Iterator, Sequence
from typing import Literal

from standfast.linux.programs import FULL_PATH, query_program
from standfast.linux.systemd import find_systemd

QUERY_S_MAX = 5.0

Chain = Literal["input", "output"]


def suggest_opening(
    ports: Sequence[str], address: str, sources: Sequence[str], chains: Sequence[Chain] = ("input",)
) -> str:
    """Return the remedy for blocked ports, which are written like "5405/udp", on this machine's `address`.

    The remedy admits incoming packets only from the addresses `sources`, or from any if there are none.
    firewalld and ufw come first, because they discard rules that are added behind their backs.
    """
    names = " and ".join(ports)
    if (systemd := find_systemd()) and systemd.is_busy("firewalld.service"):
        if "output" in chains:  # the zones filter only incoming packets
            return f"allow {names} in both directions in its firewalld policies"
        options = " ".join(option for port in ports for option in format_firewalld_options(port, sources))
        return f"run there: firewall-cmd --permanent {options} && firewall-cmd --reload"
    if (_query("ufw", "status") or "").startswith("Status: active"):
        rules = (
            rule for chain in chains for port in ports for rule in _list_ufw_commands(port, chain, sources)
        )
        return f"run there: {' && '.join(rules)}"
    iptables = "ip6tables" if ":" in address else "iptables"
    # A packet must pass both kinds of rules.
    nft_commands = [command for chain in chains for command in _list_nft_commands(ports, chain, sources)]
    iptables_commands = [
        command for chain in chains for command in _list_iptables_commands(iptables, ports, chain, sources)
    ]
    places = ["/etc/nftables.conf"] if nft_commands else []
    places += [f"saved {iptables} rules"] if iptables_commands else []
    if not places:
        return f"open {names} in every firewall between the nodes"
    commands = " && ".join((*nft_commands, *iptables_commands))
    return f"allow {names} in its {' and '.join(places)}, and run there: {commands}"


def format_nft_sources(addresses: Sequence[str]) -> list[str]:
    """Return an nftables match for the source addresses of each IP version."""
    groups = {
        "ip": _select_version(addresses, is_ipv6=False),
        "ip6": _select_version(addresses, is_ipv6=True),
    }
    return [f"{family} saddr {{ {', '.join(group)} }}" for family, group in groups.items() if group]


def format_firewalld_options(port: str, sources: Sequence[str]) -> list[str]:
    """Return the options of firewall-cmd, quoted for a shell, that open a port to these addresses, or to any."""
    number, _, protocol = port.partition("/")
    return [
        f"--add-rich-rule='rule family={'ipv6' if ':' in source else 'ipv4'} source address={source} "
        f"port port={number} protocol={protocol} accept'"
        for source in sources
    ] or [f"--add-port={port}"]


def _select_version(addresses: Sequence[str], *, is_ipv6: bool) -> list[str]:
    return [address for address in addresses if (":" in address) is is_ipv6]


def _list_ufw_commands(port: str, chain: Chain, sources: Sequence[str]) -> list[str]:
    if chain == "output":
        return [f"ufw allow out {port}"]
    number, _, protocol = port.partition("/")
    commands = [f"ufw allow proto {protocol} from {source} to any port {number}" for source in sources]
    return commands or [f"ufw allow {port}"]


def _list_nft_commands(ports: Sequence[str], chain: Chain, sources: Sequence[str]) -> Iterator[str]:
    """Yield nothing for a chain that accepts everything, as Debian's default does. Another firewall is then the cause."""
    if re.search(
        r"\b(drop|reject|jump|goto)\b", _query("nft", "list", "chain", "inet", "filter", chain) or ""
    ):
        matches = [f"'{match}' " for match in format_nft_sources(sources) if chain == "input"]
        for number, _, protocol in (port.partition("/") for port in ports):
            for match in matches or [""]:
                yield f"nft insert rule inet filter {chain} {match}{protocol} dport {number} accept"


def _list_iptables_commands(
    program: str, ports: Sequence[str], chain: Chain, sources: Sequence[str]
) -> Iterator[str]:
    """Yield nothing for a chain that accepts everything."""
    if re.search(r"(?m)^-P \S+ DROP| -[jg] (?!ACCEPT\b|LOG\b)", _query(program, "-S", chain.upper()) or ""):
        own = _select_version(sources, is_ipv6=program == "ip6tables")
        match = f"-s {','.join(own)} " if own and chain == "input" else ""
        for number, _, protocol in (port.partition("/") for port in ports):
            yield f"{program} -I {chain.upper()} {match}-p {protocol} --dport {number} -j ACCEPT"


def _query(*words: str) -> str | None:
    return query_program(words, timeout_s=QUERY_S_MAX, env={"PATH": FULL_PATH})
