# The role writes and checks files here. The broker sees them only once they are copied to /etc/chronik.
chronik_staged: /etc/chronik/staged
# The unit copies the settings here at each start.
chronik_started: /run/chronik-started
chronik_package_copy: /var/cache/chronik{{ chronik_package | splitext | last }}

# The role derives these settings from the inventory, and its refusals rely on them.
chronik_reserved: [node-id, cluster-id, data-dir, raft-addr, peers, bootstrap]
chronik_all_settings: "{{ chronik_settings | combine(chronik_host_settings) }}"
chronik_log_dirs: >-
  {{ [chronik_all_settings['log.dirs'] | default([])] | flatten | join(',') | split(',') | map('trim') | select }}
chronik_plain_settings:
  advertised-addr: "{{ chronik_address }}"
  kafka-port: "{{ chronik_port | int }}"

chronik_node_folder: "{{ chronik_secure }}/node-{{ chronik_node_id }}"
chronik_keys: "{{ ['broker.pem', 'peer.pem', 'peer-ca.pem', 'users'] if chronik_secure else [] }}"
# Ansible cannot read TOML, but the lines of init-secure are YAML once they have colons.
chronik_secure_settings: >-
  {{ lookup('file', chronik_node_folder ~ '/chronik.toml') | regex_replace('(?m)^([^ #\n]+) *= *', '\1: ') | from_yaml }}

# In the order of the group. The role's defaults do not show in hostvars.
chronik_addresses: >-
  {{ groups.chronik | map('extract', hostvars, 'chronik_address') | map('default', '')
     | zip(groups.chronik) | map('select') | map('first') }}
chronik_connection: >-
  --bootstrap-server {{ chronik_addresses | product([chronik_port]) | map('join', ':') | join(',') | quote }}
  {{ '--command-config ' ~ chronik_staged ~ '/client.properties' if chronik_secure else '' }}
chronik_wait: chronik broker wait {{ chronik_connection }} --max-wait {{ chronik_max_wait | quote }}

chronik_restarts: "{{ chronik_restart | bool or 'restart' in chronik_comparison.stdout }}"
