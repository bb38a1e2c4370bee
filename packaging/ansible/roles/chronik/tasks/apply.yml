# The broker's own files change only after the check has passed, and the broker is stoppable.

# The properties give the check the user, variables, limits and view of the files that the service has.
- name: Check the machine and the staged settings
  ansible.builtin.command: >-
    systemd-run --quiet --wait --pipe --collect -p RuntimeMaxSec=300
    -p User=chronik -p EnvironmentFile={{ chronik_staged }}/environment
    -p LimitMEMLOCK=infinity -p LimitNOFILE=524288 -p ProtectSystem=full -p ProtectHome=yes -p PrivateTmp=yes
    /usr/bin/chronik-server --config {{ chronik_staged }}/chronik.toml
    check {{ '--no-disk-test' if chronik_found.data.node != '' else '' }}
  register: chronik_check
  changed_when: false
  failed_when: false

# A cluster with a dead machine must still be able to repair or add another broker.
- name: Stop if the check has failed
  ansible.builtin.fail:
    msg: |-
      The check of broker {{ chronik_node_id }} has failed, so it keeps its settings and is not restarted:
      {{ chronik_check.stdout ~ chronik_check.stderr }}
  vars:
    failures: "{{ chronik_check.stdout | regex_findall('(?m)^ +FAILURE +(.*)') }}"
    only_peers: "{{ failures | length > 0 and failures | reject('match', 'peer [0-9]') | length == 0 }}"
  when: chronik_check.rc != 0 and not (only_peers and chronik_cluster_id != '')

- name: Show the warnings of the check
  ansible.builtin.debug:
    msg: "{{ warnings | join('\n') }}"
  vars:
    warnings: "{{ chronik_check.stdout | regex_findall('(?m)^ +((?:warning|FAILURE) .*(?:\n +->.*)?)') }}"
  when: warnings | length > 0

- name: Make sure that the cluster can do without the broker
  when: chronik_serves
  block:
    # This also proves that the staged address and login fit the running cluster.
    - name: Wait until the broker is stoppable
      ansible.builtin.command: "{{ chronik_wait }} --until stoppable {{ chronik_node_id }}"
      changed_when: false
  rescue:
    - name: Stop the rollout before this broker
      ansible.builtin.fail:
        msg: |-
          Broker {{ chronik_node_id }} is not stoppable, so it keeps running with its old settings:
          {{ ansible_failed_result.stderr | default('') | regex_replace('(?m)^waiting.*\n', '') }}
          If a broker runs but does not work, stop its service. The next run then repairs that broker first.

# A rename replaces each file, because the broker may read it at any moment.
- name: Put the staged files in place
  ansible.builtin.shell: |
    set -eu
    put() { cp -p "$1" "$2/$1.new"; sync "$2/$1.new"; mv "$2/$1.new" "$2/$1"; }
    {% if chronik_found.foreign %}
    [ -e /etc/chronik.adopted ] || cp -a /etc/chronik /etc/chronik.adopted
    {% endif %}
    mkdir -p /etc/systemd/system/chronik.service.d
    put ansible.conf /etc/systemd/system/chronik.service.d
    for file in {{ chronik_keys | join(' ') }} environment chronik.toml; do put $file /etc/chronik; done
    systemctl daemon-reload
  args:
    chdir: "{{ chronik_staged }}"
  changed_when: "'files differ' in chronik_comparison.stdout"

- name: Restart the broker
  ansible.builtin.systemd_service:
    name: chronik
    state: restarted
  when: chronik_restarts
