# An unchanged broker must be ready too, or a second run would pass the broker at which the first one stopped.

- name: Make sure that the broker serves
  block:
    - name: Wait until the broker is ready
      ansible.builtin.command: "{{ chronik_wait }} --until ready {{ chronik_node_id }}"
      changed_when: false
  rescue:
    - name: Read the broker's log
      ansible.builtin.command: journalctl --unit chronik --lines 15 --output cat
      register: chronik_log
      changed_when: false

    - name: Stop the rollout at this broker
      ansible.builtin.fail:
        msg: |-
          Broker {{ chronik_node_id }} is not ready, so the rollout stops here. Its log ends with:
          {{ chronik_log.stdout }}

- name: Make sure that the cluster is whole
  when: chronik_serves and chronik_restarts
  block:
    - name: List the cluster's brokers
      ansible.builtin.command: chronik broker list --json {{ chronik_connection }}
      register: chronik_members
      changed_when: false

    - name: Wait until all brokers are ready
      ansible.builtin.shell: |
        for id in {{ (chronik_members.stdout | from_json).brokers | map(attribute='id') | join(' ') }}; do
          {{ chronik_wait }} --until ready $id || exit
        done
      changed_when: false
