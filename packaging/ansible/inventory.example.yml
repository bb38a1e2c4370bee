# Copy this file, and run: ansible-playbook -i inventory.yml cluster.yml
# roles/chronik/defaults/main.yml explains the variables.
chronik:
  hosts:
    kafka1.example.com:
      chronik_node_id: 1
      # chronik_host_settings: {broker.rack: rack-1}
    kafka2.example.com:
      chronik_node_id: 2
    kafka3.example.com:
      chronik_node_id: 3
  vars:
    chronik_package: "{{ inventory_dir }}/chronik.deb"
    # Without this line, the brokers neither authenticate nor encrypt.
    chronik_secure: "{{ inventory_dir }}/secure"
    chronik_mounts: [/var/lib/chronik]
    chronik_settings:
      num.partitions: 12
