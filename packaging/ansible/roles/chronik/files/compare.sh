#!/bin/sh
# Prints what is left to do for this host's broker. It changes nothing.
# Arguments: the folder of the staged files, that of the files with which the broker started, and the names of the keys.
set -eu

staged=$1 started=$2
shift 2

for file in chronik.toml environment "$@"; do
    cmp -s "$staged/$file" "/etc/chronik/$file" || echo "files differ: $file"
done
cmp -s "$staged/ansible.conf" /etc/systemd/system/chronik.service.d/ansible.conf || echo "files differ: ansible.conf"
[ "$(systemctl show --value --property NeedDaemonReload chronik)" = no ] || echo "files differ: the unit is not loaded"

# A running broker reloads its keys by itself, and needs these three settings only to find its cluster.
diff -q -I '^"\(peers\|bootstrap\|cluster-id\)" = ' "$staged/chronik.toml" "$started/chronik.toml" > /dev/null 2>&1 ||
    echo "restart: settings"
cmp -s "$staged/environment" "$started/environment" || echo "restart: environment"

# The link ends in "(deleted)" once a package has replaced the program, and a stopped broker has none.
program=$(readlink "/proc/$(systemctl show --value --property MainPID chronik)/exe" || true)
[ "$program" = /usr/bin/chronik-server ] || echo "restart: program"
