"""The shared storage sections of cluster.conf, which take effect only with enabled="1".

Earlier releases accepted and ignored these sections, so their mere presence must not change a running cluster.
See docs/dev/decisions/storage-features.md.
"""

from collections.abc import Iterator

from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.model import StorageFeature
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.grammar import get_grammar_key
from standfast.conf.syntax.values import read_flag

SECTIONS = {StorageFeature.DLM: "dlm", StorageFeature.LVM: "clvmd", StorageFeature.QUORUM_DISK: "quorumd"}
"""The element below <cluster> that configures each feature."""

_WHILE_DISABLED = {
    StorageFeature.DLM: "the lock manager is not started",
    StorageFeature.LVM: "shared volume groups are not started",
    StorageFeature.QUORUM_DISK: "the disk provides no votes, and expected_votes is ignored",
}


def find_section(root: Element, feature: StorageFeature) -> Element | None:
    """Return the section of a feature, enabled or not. <quorumd model="net"> is not a quorum disk."""
    section = root.find_child(SECTIONS[feature])
    is_other_model = (
        section is not None and get_grammar_key(section.name, section.get("model")) != section.name
    )
    return None if is_other_model else section


def find_enabled_section(root: Element, feature: StorageFeature) -> Element | None:
    """Return the section of a feature if it is enabled."""
    section = find_section(root, feature)
    return section if section is not None and is_section_enabled(section) else None


def is_section_enabled(section: Element) -> bool:
    """Return whether a section has enabled="1"."""
    return bool(read_flag(section.get("enabled") or ""))


def list_enabled_features(root: Element) -> tuple[StorageFeature, ...]:
    """Return the features that a file enables."""
    return tuple(feature for feature in StorageFeature if find_enabled_section(root, feature) is not None)


def check_storage_features(root: Element) -> Iterator[Finding]:
    """Warn about sections that are neither enabled nor explicitly disabled, and check dependencies between features."""
    for feature in StorageFeature:
        section = find_section(root, feature)
        if section is not None and read_flag(section.get("enabled") or "") is None:
            yield warning(
                section.spot,
                "I310",
                f"<{section.name}> is not enabled: {_WHILE_DISABLED[feature]}; "
                f"to use it, run: standfast storage enable {feature}",
            )
    lvm = find_enabled_section(root, StorageFeature.LVM)
    if lvm is not None and find_enabled_section(root, StorageFeature.DLM) is None:
        yield error(lvm.spot, "I311", 'shared LVM requires the lock manager; add <dlm enabled="1"/>')
