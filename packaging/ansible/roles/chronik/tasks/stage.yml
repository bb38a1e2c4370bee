# Writes nothing that a running or restarting broker reads. `diff: false` keeps secrets out of the output.

- name: Create the data directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: chronik
    group: chronik
    mode: "0750"
  loop: "{{ ['/var/lib/chronik'] + chronik_log_dirs }}"

- name: Create the folder for staged files
  ansible.builtin.file:
    path: "{{ chronik_staged }}"
    state: directory
    group: chronik
    mode: "0750"

- name: Stage the settings
  ansible.builtin.template:
    src: "{{ item.name }}.j2"
    dest: "{{ chronik_staged }}/{{ item.name }}"
    group: chronik
    mode: "{{ item.mode }}"
  loop:
    - {name: chronik.toml, mode: "0640"}
    - {name: environment, mode: "0600"}
    - {name: ansible.conf, mode: "0644"}
  loop_control:
    label: "{{ item.name }}"
  diff: false

- name: Stage the keys
  ansible.builtin.copy:
    src: "{{ chronik_node_folder }}/{{ item }}"
    dest: "{{ chronik_staged }}/{{ item }}"
    group: chronik
    mode: "0640"
  loop: "{{ chronik_keys }}"
  diff: false

- name: Stage the login for the waits
  ansible.builtin.copy:
    src: "{{ chronik_secure }}/client.properties"
    dest: "{{ chronik_staged }}/client.properties"
    mode: "0600"
  when: chronik_secure is truthy
  diff: false
