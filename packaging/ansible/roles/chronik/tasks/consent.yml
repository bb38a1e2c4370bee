# A missing line in the inventory must not shorten the retention, remove a login, or turn security off.

- name: Read the broker's files
  ansible.builtin.slurp:
    src: /etc/chronik/{{ item }}
  loop: "{{ chronik_found.files | split }}"
  register: chronik_files
  no_log: true

- name: Refuse to drop settings, logins or keys without consent
  ansible.builtin.fail:
    msg: >-
      The inventory lacks what broker {{ chronik_node_id }} has now: {{ lost | join(', ') }}.
      Defaults may delete records or let everyone in, and the replicas of an unlisted directory go offline.
      Check the settings and chronik_secure.
      If you mean to drop these, run once with `-e chronik_drop={{ lost | join(',') }}`.
  vars:
    texts: "{{ chronik_files.results | map(attribute='content') | map('b64decode') }}"
    old: "{{ dict(chronik_found.files | split | zip(texts)) }}"
    new:
      chronik.toml: "{{ lookup('template', 'chronik.toml.j2') }}"
      environment: "{{ lookup('template', 'environment.j2') }}"
      users: "{{ lookup('file', chronik_node_folder ~ '/users') if chronik_secure else old.users | default('') }}"
      peer-ca.pem: "{{ lookup('file', chronik_node_folder ~ '/peer-ca.pem') if chronik_secure else '' }}"
    lost: "{{ old | chronik_losses(new, chronik_all_settings) }}"
  when: lost | difference([chronik_drop] | flatten | join(',') | split(',') | map('trim')) | length > 0
