# Two variables have no default:
#   chronik_node_id    The broker's id. Each host has its own, and keeps it for good.
#   chronik_package    The .deb or .rpm on the control machine.

# The name or address by which clients and other brokers reach the host.
chronik_address: "{{ inventory_hostname }}"

# The Kafka port of all brokers. The peer port is 100 higher, and the admin port 4000 higher.
chronik_port: 9092

# The folder of `chronik init-secure` on the control machine. Without it, the cluster has no TLS, logins or ACLs.
chronik_secure: ""

# The mount points of all data drives. The playbook does not run without them. Use / for data on the system's drive.
chronik_mounts: [/var/lib/chronik]

# Further lines of chronik.toml, the same for all hosts. Name files by absolute paths, and quote the word "off".
chronik_settings: {}

# Settings of one host, such as broker.rack. They are added to chronik_settings.
chronik_host_settings: {}

# The lines of /etc/chronik/environment, such as AWS_SECRET_ACCESS_KEY.
chronik_environment: {}

# The settings, variables and logins that the run may remove from a broker, with commas between them.
chronik_drop: ""

# Takes over brokers that were set up by hand. Their old files stay in /etc/chronik.adopted.
chronik_adopt: false

# A new cluster has this many voters. They are the brokers with the lowest ids.
chronik_voters: 3

# A wait for the cluster fails after this time without progress.
chronik_max_wait: 10min

# Restarts the brokers even if nothing has changed.
chronik_restart: false

# Installs the package even if it is older than the installed one.
chronik_allow_downgrade: false
