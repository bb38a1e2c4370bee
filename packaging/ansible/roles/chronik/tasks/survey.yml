# Refuses a run that could harm the cluster, before any host is changed.
# Sets chronik_found, chronik_serves, and chronik_cluster_id, which is empty only if no host has been in a cluster.

- name: Refuse check mode
  ansible.builtin.fail:
    msg: The role has no --check mode, because it must install the package to check the settings.
  when: ansible_check_mode

- name: Refuse missing or repeated ids
  ansible.builtin.fail:
    msg: Each host needs a number of its own as chronik_node_id, but the ids are {{ ids | join(', ') }}.
  vars:
    ids: "{{ groups.chronik | map('extract', hostvars, 'chronik_node_id') | map('default', 'none') | map('string') }}"
  when: ids | select('match', '(0|[1-9][0-9]*)$') | unique | length != groups.chronik | length

- name: Refuse a missing package
  ansible.builtin.fail:
    msg: chronik_package must name a .deb or an .rpm on the control machine.
  when: chronik_package | default('') is not search('[.](deb|rpm)$') or chronik_package is not file

# Ansible does not merge variables: a host's chronik_settings would replace all of the group's.
- name: Refuse settings that differ between hosts
  ansible.builtin.fail:
    msg: chronik_settings must be the same for all hosts. Put the settings of one host into chronik_host_settings.
  when: groups.chronik | map('extract', hostvars, 'chronik_settings') | map('default', {}) | unique | length > 1

- name: Refuse settings that belong to the role
  ansible.builtin.fail:
    msg: The role sets {{ reserved | join(', ') }} itself. Remove that from the inventory.
  vars:
    variables: "{{ chronik_environment | map('lower') | map('replace', 'chronik_', '') | map('replace', '_', '-') }}"
    reserved: "{{ chronik_all_settings | list | union(variables) | intersect(chronik_reserved) }}"
  when: reserved | length > 0

- name: Refuse a data directory on an unlisted drive
  ansible.builtin.fail:
    msg: Add the mount point of {{ unlisted | join(', ') }} to chronik_mounts. Only /var/lib/chronik may be on /.
  vars:
    drives: "{{ chronik_mounts | map('regex_replace', '^/+$', '/var/lib/chronik') | map('regex_replace', '/$', '') }}"
    pattern: "({{ drives | map('regex_escape') | join('|') or '/var/lib/chronik' }})(/|$)"
    unlisted: "{{ chronik_log_dirs | union(['/var/lib/chronik']) | reject('match', pattern) }}"
  when: unlisted | length > 0

- name: Refuse the keys of another broker
  ansible.builtin.fail:
    msg: >-
      {{ chronik_secure }}/brokers.txt has no line "{{ line }}".
      Give the host the id that it has there, or add the host with `chronik init-secure`.
  vars:
    line: node-{{ chronik_node_id }} {{ chronik_address }}:{{ chronik_port }}
  when: chronik_secure is truthy and line ~ ' ' not in lookup('file', chronik_secure ~ '/brokers.txt')

- name: Read the state of the host
  ansible.builtin.script: survey.sh {{ chronik_mounts | map('quote') | join(' ') }}
  register: chronik_survey
  changed_when: false

- name: Keep the state of the host
  ansible.builtin.set_fact:
    chronik_found: "{{ found }}"
    chronik_serves: "{{ found.active and found.data.cluster != '' }}"
  vars:
    found: "{{ chronik_survey.stdout | regex_search('(?s){.*}') | from_json }}"

- name: Refuse an unmounted drive
  ansible.builtin.fail:
    msg: Nothing is mounted at {{ chronik_found.unmounted | trim }}. Mount the drive, or correct chronik_mounts.
  when: chronik_found.unmounted != ''

- name: Refuse a broker with another data directory
  ansible.builtin.fail:
    msg: >-
      The data-dir in /etc/chronik is not /var/lib/chronik, so the role would start an empty broker.
      Stop the broker, mount its data at /var/lib/chronik, and correct that setting.
  when: chronik_found.other_data_dir

- name: Refuse a service that runs another command
  ansible.builtin.fail:
    msg: >-
      The service does not run the package's program with its settings, so the role could neither upgrade nor
      configure it. Remove the unit or drop-in that sets ExecStart (see `systemctl cat chronik`), and reload systemd.
  when: chronik_found.other_command

- name: Refuse a broker that was set up in another way
  ansible.builtin.fail:
    msg: >-
      This host has a broker whose settings the role did not write.
      Copy them from /etc/chronik/chronik.toml and /etc/chronik/environment to the inventory,
      and run once with `-e chronik_adopt=true`.
  when: chronik_found.foreign and not chronik_adopt | bool

- name: Refuse a changed id
  ansible.builtin.fail:
    msg: This host is broker {{ id }}, but its chronik_node_id is {{ chronik_node_id }}. A broker keeps its id.
  vars:
    id: "{{ chronik_found.data.node or chronik_found.settings.node }}"
  when: id | string not in ['', chronik_node_id | string]

- name: Find the cluster
  vars:
    states: "{{ ansible_play_hosts | map('extract', hostvars, 'chronik_found') }}"
    ids: "{{ (states | map(attribute='data') + states | map(attribute='settings')) | map(attribute='cluster') }}"
    left_out: "{{ groups.chronik | difference(ansible_play_hosts) }}"
    answers: "{{ chronik_others.results | default([]) | map(attribute='stdout', default='') | join }}"
    clusters: "{{ answers | regex_findall('\"cluster\": \"(.*?)\"') | union(ids) | select }}"
  block:
    - name: Ask the hosts that --limit leaves out
      ansible.builtin.script: survey.sh
      delegate_to: "{{ item }}"
      loop: "{{ left_out }}"
      when: ids | select | length == 0
      ignore_unreachable: true
      register: chronik_others
      changed_when: false

    - name: Refuse hosts of different clusters
      ansible.builtin.fail:
        msg: The hosts belong to different clusters, {{ clusters | join(' and ') }}. Check the inventory and the drives.
      when: clusters | length > 1

    - name: Refuse to create a cluster from some of the hosts
      ansible.builtin.fail:
        msg: No host that answers is in a cluster. To create one, run the playbook without --limit.
      when: clusters | length == 0 and left_out | length > 0

    - name: Keep the cluster's id
      ansible.builtin.set_fact:
        chronik_cluster_id: "{{ clusters | join }}"

- name: Compare the inventory with what the broker has
  ansible.builtin.import_tasks: consent.yml
