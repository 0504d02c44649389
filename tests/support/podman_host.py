"""A machine on which Podman can run containers inside of namespaces, and an image that needs no registry.

`HOST` is words to put before a command, followed by a folder for the machine's images and containers. They need a view of
files of their own: crun wants the second version of cgroups, and containers here get neither a cgroup nor a network.
The image `machine:1` is empty: a container of it works with the programs of the machine, by `USR`.
"""

IMAGE = "localhost/machine:1"
USR = "--volume /usr:/usr:ro"

_PREPARE = r"""
store=$1
shift
if ! grep -qsF "$store" /etc/containers/storage.conf; then
    mount -t cgroup2 none /sys/fs/cgroup
    mount -t tmpfs none /etc/containers
    cat >/etc/containers/containers.conf <<'X'
[containers]
cgroups = "disabled"
netns = "host"
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
runtime = "crun"
X
    cat >/etc/containers/storage.conf <<X
[storage]
driver = "vfs"
graphroot = "$store/storage"
runroot = "/run/containers/storage"
X
    echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json
fi
if ! [ -e "$store/empty" ]; then
    mkdir -p "$store/empty/usr"
    ln -s usr/bin usr/lib usr/lib64 "$store/empty/"
    tar -C "$store/empty" -c . | podman import --quiet - localhost/machine:1 >/dev/null
fi
exec "$@"
"""
HOST = ("sh", "-ec", _PREPARE, "host")
