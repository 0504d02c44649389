# Runs at a purge: deletes what Standfast has created, and leaves a machine that can join any cluster.
for name in cluster.conf alerts.toml; do
  file=/etc/cluster/$name
  if [ -e "/var/lib/standfast/created/$name" ]; then
    rm -f "$file"
  elif [ -e "$file" ]; then # an administrator may have written it, but the next cluster must not use it
    mv --backup=numbered "$file" "$file.saved"
  fi
done
if [ -e /etc/cluster/boot.toml ]; then # the nodes' identities contain the cluster key
  www=$(sed -n "s|^www *= *[\"']\(/[^\"']*\).*|\1|p" /etc/cluster/boot.toml)
  rm -rf --one-file-system "${www:-/data/bootserv}/identity" || true
  echo "standfast: the boot images and boot loaders are kept; see /etc/cluster/boot.toml for their directories." >&2
fi
rm -f /etc/cluster/authkey /etc/cluster/authkey.old /etc/cluster/cluster.conf.old
rm -f /var/log/cluster/standfastd.log* /var/log/cluster/rollout.log* /var/log/cluster/qdiskd.log* \
  /var/log/cluster/corosync.out* /var/log/cluster/corosync.log*
for files in /var/lib/standfast/directories/*/set-aside/*; do # they may exist nowhere else
  [ -d "$files" ] || continue
  install -d -m 0700 /var/backups/standfast/set-aside
  mv --backup=numbered -t /var/backups/standfast/set-aside "$files"
  echo "standfast: files that were set aside are now in /var/backups/standfast/set-aside/${files##*/}." >&2
done
rm -rf --one-file-system /var/lib/standfast /var/lib/private/standfast /run/standfast /var/log/cluster/resources || true
rmdir /etc/cluster /var/log/cluster 2>/dev/null || true
if [ -d /etc/cluster ]; then
  echo 'standfast: these files in /etc/cluster are kept, and may contain passwords:' >&2
  ls -A /etc/cluster >&2
fi
echo 'standfast: the data of services, their settings in other programs, and the groups standfast* are kept.' >&2
