# Brings the hosts of the group `chronik` to the state of the inventory. See docs/operate/ansible.md.

# These brokers start together, because a broker is not ready without a majority.
- name: Examine the hosts, and start the brokers that do not serve
  hosts: chronik
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Examine the hosts
      ansible.builtin.import_role:
        name: chronik
        tasks_from: survey

    - name: Start the broker
      ansible.builtin.include_role:
        name: chronik
      when: not chronik_serves

- name: Update the other brokers, one at a time
  hosts: chronik
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Update the broker
      ansible.builtin.include_role:
        name: chronik
      when: chronik_serves
