#!/usr/bin/env bash
# The first process of a host: mounts its disks, and stays until its input closes. All its processes end with it.
# usage: boot.sh NAME ALL_DISKS SHARED_FOLDER
set -euo pipefail
name=$1
all_disks=$2
shared_folder=$3

# The mounts below must never reach the machine itself.
[ $$ = 1 ] || { echo "boot.sh must be the first process of new namespaces" >&2; exit 1; }

hostname "$name"
ip link set lo up
mount --bind "$all_disks/names" /etc/hosts
mount --bind "$all_disks/$name" /srv
mount --bind "$shared_folder" /srv/shared
# The first hides the other hosts' disks. The last keeps Debian's Prometheus out of the machine's own database.
for folder in "$all_disks" /dev/shm /var/lib; do
    mount -t tmpfs none "$folder"
done

echo ready
# With SIGCHLD ignored, the kernel reaps the orphans that this process inherits.
exec env --ignore-signal=CHLD cat
