# The package restarts nothing, and keeps the settings.

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ chronik_package }}"
    dest: "{{ chronik_package_copy }}"
    mode: "0644"
  diff: false

- name: Install the .deb
  ansible.builtin.apt:
    deb: "{{ chronik_package_copy }}"
    allow_downgrade: "{{ chronik_allow_downgrade }}"
  when: chronik_package_copy is search('deb$')

- name: Install the .rpm
  ansible.builtin.dnf:
    name: "{{ chronik_package_copy }}"
    allow_downgrade: "{{ chronik_allow_downgrade }}"
    # The operator has built the package, and it has no signature.
    disable_gpg_check: true
  when: chronik_package_copy is search('rpm$')

# Unlike apt, dnf reports success if it has kept a newer version.
- name: Check that the .rpm is the installed one
  ansible.builtin.shell:
    cmd: >-
      test "$(rpm --query chronik)" = "$(rpm --query --package {{ chronik_package_copy | quote }})" ||
      { echo "A newer version is installed. To go back, add -e chronik_allow_downgrade=true." >&2; exit 1; }
  changed_when: false
  when: chronik_package_copy is search('rpm$')
