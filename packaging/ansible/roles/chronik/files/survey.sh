#!/bin/sh
# Prints what this host knows about its broker, as JSON. It changes nothing, and prints no secret.
set -eu

settings=/etc/chronik/chronik.toml
identity=/var/lib/chronik/meta.properties

# The value of a key in a file, if the file exists.
value() {
    [ ! -e "$2" ] || sed -n "s/^[^#A-Za-z]*${1}[\"' \t]*=[\"' \t]*\([A-Za-z0-9_-]*\).*/\1/p" "$2"
}

# Whether the role would overwrite the settings of a broker that was set up in another way.
is_foreign() {
    [ -e $settings ] && ! grep -q '^# Ansible writes' $settings &&
        { [ -e $identity ] || grep -Eqv '^(#|$|data-dir = "/var/lib/chronik"$)' $settings; }
}

# Whether the broker's data is elsewhere than the role would look for it.
has_other_data_dir() {
    grep -qs '^[^#]*CHRONIK_DATA_DIR' /etc/chronik/environment && return
    [ -e $settings ] && ! grep -Eq '^[^#]*data-dir.*= *./var/lib/chronik/?.[[:space:]]*(#|$)' $settings
}

# Whether another unit or a drop-in hides the package's command, as that of an installed tarball does.
has_other_command() {
    start=$(systemctl show --value --property ExecStart chronik)
    case $start in
        '' | *"argv[]=/usr/bin/chronik-server --config $settings run ;"*) return 1 ;;
    esac
}

existing() {
    for name; do [ ! -e "/etc/chronik/$name" ] || printf '%s ' "$name"; done
}

mount_units() {
    for path; do systemd-escape --path --suffix=mount "$path"; done | sed 's/\\/&&/g' | tr '\n' ' '
}

unmounted() {
    for path; do mountpoint -q "$path" || printf '%s ' "$path"; done
}

cat <<END
{
  "data": {"node": "$(value node.id $identity)", "cluster": "$(value cluster.id $identity)"},
  "settings": {"node": "$(value node-id $settings)", "cluster": "$(value cluster-id $settings)"},
  "foreign": $(is_foreign && echo true || echo false),
  "other_data_dir": $(has_other_data_dir && echo true || echo false),
  "other_command": $(has_other_command && echo true || echo false),
  "files": "$(existing chronik.toml environment users peer-ca.pem)",
  "mount_units": "$(mount_units "$@")",
  "active": $(systemctl is-active --quiet chronik && echo true || echo false),
  "unmounted": "$(unmounted "$@")"
}
END
