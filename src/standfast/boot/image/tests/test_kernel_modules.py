"""Which modules the first stage has, from a kernel's own tables."""

from standfast.boot.image.kernel_modules import filter_module_table, resolve_module_dependencies

DEPENDENCIES = """\
kernel/drivers/net/net_failover.ko: kernel/net/core/failover.ko
kernel/net/core/failover.ko:
kernel/drivers/net/virtio_net.ko: kernel/drivers/net/net_failover.ko kernel/net/core/failover.ko
kernel/drivers/net/xen-netfront.ko.xz:
"""
ALIASES = """\
# Aliases extracted from modules themselves.
alias virtio:d00000001v* virtio_net
alias xen:vif xen_netfront
alias pci:v00008086d0000100E* e1000
"""


def test_module_dependencies_are_loaded_first() -> None:
    found = resolve_module_dependencies(DEPENDENCIES, "", ("virtio_net",))
    assert found.files == (
        "kernel/net/core/failover.ko",
        "kernel/drivers/net/net_failover.ko",
        "kernel/drivers/net/virtio_net.ko",
    )


def test_builtin_modules_are_not_reported_missing() -> None:
    found = resolve_module_dependencies(
        DEPENDENCIES, "kernel/drivers/virtio/virtio-pci.ko\n", ("virtio_pci", "nonsense")
    )
    assert found.files == ()
    assert found.absent == ("nonsense",)


def test_a_module_is_known_in_either_spelling() -> None:
    assert resolve_module_dependencies(DEPENDENCIES, "", ("xen_netfront",)).files == (
        "kernel/drivers/net/xen-netfront.ko.xz",
    )


def test_tables_are_cut_down_to_the_modules() -> None:
    files = ("kernel/drivers/net/virtio_net.ko", "kernel/drivers/net/xen-netfront.ko.xz")
    assert filter_module_table(ALIASES, files) == "".join(f"{row}\n" for row in ALIASES.splitlines()[1:3])
    assert filter_module_table(DEPENDENCIES, files).count("\n") == 2
