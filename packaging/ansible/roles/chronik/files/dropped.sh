#!/bin/sh
# Prints the names of what the staged files would take from this host's broker. It changes nothing, and prints no value.
# Argument: the folder of the staged files.
set -eu

staged=$1

names() {
    LC_ALL=C sed -n 's/^[^#A-Za-z]*\([A-Za-z][A-Za-z0-9._-]*\)[^#=A-Za-z]*=.*/\1/p' "$1"
}

# One line for each.
certificates() {
    tr -d ' \r\n' < "$1" | grep -o 'BEGINCERTIFICATE-----[^-]*'
}

for file in chronik.toml environment; do
    [ -e /etc/chronik/$file ] || continue
    for name in $(names /etc/chronik/$file); do
        names "$staged/$file" | grep -qxF "$name" || echo "$name"
    done
done

# A change of the authority keeps the old one for a while. Without one in common, these are another cluster's keys.
if [ -e /etc/chronik/peer-ca.pem ] && [ -e "$staged/peer-ca.pem" ]; then
    certificates "$staged/peer-ca.pem" | grep -qxF "$(certificates /etc/chronik/peer-ca.pem)" || echo peer-ca.pem
fi
