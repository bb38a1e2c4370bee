//! A cluster on which the Ansible role is tested: its machines, its inventory, and the commands that an operator runs.
//!
//! Invariants: broker N is `machines[N - 1]`, and its name in the inventory is its address.

use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use project::command::{capture, command, quietly};
use project::workspace;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Security, ansible};
use crate::package::machine::Machine;

const BRIDGE: &str = "brokers";
/// The last byte of the address of the host, on which Ansible and the clients run.
const CONTROL_MACHINE: usize = 100;
/// A value of the inventory that must appear in no output. It has every character that systemd's files treat specially.
pub(super) const SECRET: &str = r#"hush-hush "a" 'b' \c $d %e `f` #g"#;

pub(super) fn address(id: usize) -> String {
    format!("192.168.84.{id}")
}

pub(super) fn create_bridge() -> Result<()> {
    let script = format!(
        "ip link set lo up; ip link add {BRIDGE} up type bridge; ip address add {}/24 dev {BRIDGE}",
        address(CONTROL_MACHINE)
    );
    quietly(&mut command("sh", ["-ec", &script]))
}

pub(super) struct TestCluster {
    pub security: Security,
    pub folder: PathBuf,
    pub machines: Vec<Machine>,
    /// The hosts of the inventory, in order. Each is a pair of the machine's number and its `chronik_node_id`.
    pub hosts: Vec<(usize, usize)>,
    /// The inventory's variables for all hosts.
    pub variables: Value,
    /// How often the playbook has run. The number names the log of each run.
    playbook_runs: Cell<usize>,
    /// The folder for the sockets of ssh's shared connections. Each cluster needs its own, because ssh names a socket
    /// after the host's address, and all clusters use the same addresses.
    ssh_sockets: TempDir,
}

impl TestCluster {
    /// Boots three empty machines. The folder `packages` has the two .deb files, and their unpacked programs.
    pub(super) fn new(packages: &Path, security: Security) -> Result<Self> {
        let folder = workspace::empty_folder(packages.join(format!("{security:?}").to_lowercase()))?;
        quietly(command("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f"]).arg(folder.join("key")))?;
        let variables = json!({
            "ansible_user": "deploy",
            "ansible_ssh_private_key_file": "{{ inventory_dir }}/key",
            "ansible_ssh_common_args":
                "-F /dev/null -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile={{ inventory_dir }}/known_hosts",
            "chronik_package": "{{ inventory_dir }}/../chronik.deb",
            "chronik_secure": if security == Security::Tls { "{{ inventory_dir }}/secure" } else { "" },
            "chronik_mounts": ["/var/lib/chronik", "/disk2"],
            "chronik_settings": {"shards": 2, "log.dirs": ["/var/lib/chronik", "/disk2/chronik"]},
            "chronik_environment": {"AWS_SECRET_ACCESS_KEY": SECRET},
            "chronik_max_wait": "2min",
        });
        let mut cluster = Self {
            security,
            folder,
            machines: Vec::new(),
            hosts: Vec::new(),
            variables,
            playbook_runs: Cell::new(0),
            ssh_sockets: TempDir::new()?,
        };
        (0..3).try_for_each(|_| cluster.add_machine())?;
        if security == Security::Tls {
            cluster.init_secure()?;
        }
        Ok(cluster)
    }

    /// Boots one more machine, and lists it in the inventory.
    pub(super) fn add_machine(&mut self) -> Result<()> {
        let id = self.machines.len() + 1;
        let mut machine = Machine::named(&format!("{:?}-{id}", self.security).to_lowercase())?;
        let key = fs::read_to_string(self.folder.join("key.pub"))?;
        // The package lists are removed, so that the playbook's calls of apt are quick.
        machine.shell(&format!(
            "useradd --create-home --password '*' deploy
             mkdir ~deploy/.ssh
             echo '{key}' > ~deploy/.ssh/authorized_keys
             echo 'deploy ALL = NOPASSWD: ALL' > /etc/sudoers.d/deploy
             rm -r /var/lib/apt/lists/*
             mkdir -p /srv/disk1 /srv/disk2 /var/lib/chronik /disk2"
        ))?;
        machine.boot_on(BRIDGE, &format!("{}/24", address(id)))?;
        machine.shell("mount --bind /srv/disk1 /var/lib/chronik; mount --bind /srv/disk2 /disk2")?;
        self.machines.push(machine);
        self.hosts.push((id, id));
        Ok(())
    }

    /// Runs `chronik init-secure` for all machines, which writes their keys and certificates into the folder `secure`.
    pub(super) fn init_secure(&self) -> Result<()> {
        let hosts = Vec::from_iter((1..=self.machines.len()).map(address)).join(",");
        quietly(self.program("chronik").args(["init-secure", "secure", "--hosts", &hosts]))
    }

    /// Runs the playbook, which must succeed, and returns its output.
    pub(super) fn play(&self, flags: &[&str]) -> Result<String> {
        let (has_succeeded, log) = self.run_playbook(flags)?;
        ensure!(has_succeeded, "the playbook failed: see {}", log.display());
        Ok(fs::read_to_string(log)?)
    }

    /// Runs the playbook, which must fail and print `reason`.
    pub(super) fn play_expecting_failure(&self, flags: &[&str], reason: &str) -> Result<()> {
        let (has_succeeded, log) = self.run_playbook(flags)?;
        // Ansible wraps long lines, so all white space is reduced to single spaces before the search.
        let output = Vec::from_iter(fs::read_to_string(&log)?.split_whitespace()).join(" ");
        ensure!(!has_succeeded && output.contains(reason), "no failure with {reason:?}: see {}", log.display());
        Ok(())
    }

    /// Writes the inventory and runs the playbook. Returns whether it has succeeded, and the path of its log.
    fn run_playbook(&self, flags: &[&str]) -> Result<(bool, PathBuf)> {
        let hosts = self.hosts.iter().map(|(host, id)| format!("    {}: {{chronik_node_id: {id}}}\n", address(*host)));
        let inventory = self.folder.join("inventory.yml");
        fs::write(&inventory, format!("chronik:\n  vars: {}\n  hosts:\n{}", self.variables, String::from_iter(hosts)))?;
        let path = self.folder.join(format!("run-{}.log", self.playbook_runs.replace(self.playbook_runs.get() + 1)));
        let log = File::create(&path)?;
        let mut playbook = ansible("ansible-playbook")?;
        playbook.env("ANSIBLE_SSH_CONTROL_PATH_DIR", self.ssh_sockets.path());
        // The most verbose output gives a secret the most chances to leak, which one step looks for.
        playbook.args(["cluster.yml", "-vvv", "--diff", "--inventory"]).arg(inventory).args(flags);
        let status = playbook.stdout(log.try_clone()?).stderr(log).status().context("ansible-playbook")?;
        Ok((status.success(), path))
    }

    /// A command for one of the package's programs, with `arguments` and then the flags that connect it to the cluster.
    pub(super) fn client(&self, program: &str, arguments: &str) -> Command {
        let mut client = self.program(program);
        client.args(arguments.split(' '));
        match self.security {
            Security::Plain => client.args(["-b", &[1, 2, 3].map(|id| address(id) + ":9092").join(",")]),
            Security::Tls => client.args(["--command-config", "secure/client.properties"]),
        };
        client
    }

    /// Runs `chronik` against the cluster with `--json`, and returns its parsed output.
    pub(super) fn chronik_json(&self, arguments: &str) -> Result<Value> {
        Ok(serde_json::from_str(&capture(self.client("chronik", arguments).arg("--json"))?)?)
    }

    fn program(&self, name: &str) -> Command {
        let mut program = Command::new(self.folder.with_file_name("later/usr/bin").join(name));
        program.current_dir(&self.folder);
        program
    }

    /// The process id of each machine's broker. It is 0 for a broker that does not run.
    pub(super) fn broker_pids(&self) -> Result<Vec<String>> {
        self.machines.iter().map(|it| it.shell("systemctl show --value --property MainPID chronik")).collect()
    }
}
