# Brings one broker to the state of the inventory. survey.yml must have run on all hosts before.

- name: Refuse to update several running brokers at once
  ansible.builtin.fail:
    msg: "A play that updates running brokers needs `serial: 1`, as in cluster.yml."
  when: chronik_serves and ansible_play_batch | length > 1

- name: Install the package
  ansible.builtin.import_tasks: install.yml

- name: Stage the files
  ansible.builtin.import_tasks: stage.yml

# No handler decides this, because an interrupted run forgets its handlers.
- name: Compare the broker with the staged files
  ansible.builtin.script: compare.sh {{ chronik_staged }} {{ chronik_started }} {{ chronik_keys | join(' ') }}
  register: chronik_comparison
  changed_when: false

- name: Apply the changes
  ansible.builtin.include_tasks: apply.yml
  when: chronik_restarts or 'files differ' in chronik_comparison.stdout

- name: Start the broker at boot
  ansible.builtin.systemd_service:
    name: chronik
    enabled: true

- name: Wait for the broker
  ansible.builtin.import_tasks: wait.yml

# With this id, brokers on empty drives never create a second cluster.
- name: Record the id of a new cluster
  when: chronik_cluster_id == ''
  block:
    - name: Read the cluster's id
      ansible.builtin.command: grep -oP '^cluster.id=\K.+' /var/lib/chronik/meta.properties
      register: chronik_created
      changed_when: false

    - name: Write the settings with that id
      ansible.builtin.template:
        src: chronik.toml.j2
        dest: "{{ item }}/chronik.toml"
        group: chronik
        mode: "0640"
      loop: ["{{ chronik_staged }}", /etc/chronik]
      diff: false
