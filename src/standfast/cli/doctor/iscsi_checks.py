"""Checks that this node has the programs and kernel modules that the iSCSI settings in cluster.conf need."""

import shutil
from collections.abc import Iterator

from standfast.cli.doctor.findings import Finding, Grade
from standfast.conf.storage import iscsi
from standfast.conf.syntax.document import Element, list_rm_elements
from standfast.linux.distribution import suggest_install
from standfast.linux.dlm import list_missing_modules


def check_iscsi(root: Element, nodename: str, path: str) -> Iterator[Finding]:
    """Yield findings for the imports outside services. `path` is a search path for programs."""
    kinds = {element.name.lower() for element in list_rm_elements(root)}
    imports = iscsi.read_imports(root)
    if nodename and (imports or iscsi.IMPORT in kinds):
        name = iscsi.build_initiator_name(root.get("name") or "", nodename)
        yield Finding(Grade.OK, "iscsi", f"this node's default initiator name is {name}")
    if imports and shutil.which("iscsiadm", path=path) is None:  # programs of resources are checked elsewhere
        yield Finding(Grade.ERROR, "iscsi", "iscsiadm is not installed", suggest_install("open-iscsi"))
    for missing in list_missing_modules("iscsi_tcp") if imports else ():
        yield Finding(Grade.ERROR, "iscsi", missing.problem, missing.remedy)
