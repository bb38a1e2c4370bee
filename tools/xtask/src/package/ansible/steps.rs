//! Tests what docs/operate/ansible.md promises. The steps run in order on one cluster. Every step but the last leaves
//! all brokers running and the inventory correct, for the next step.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::cluster::{SECRET, TestCluster, address};
use super::{Security, load};
use crate::package::machine::Machine;

type Step = fn(&mut TestCluster) -> Result<()>;

const PLAIN_AND_TLS: &[Security] = &[Security::Plain, Security::Tls];
const PLAIN: &[Security] = &[Security::Plain];

/// For each step: what it proves, the kinds of cluster on which it runs, and its function.
const STEPS: [(&str, &[Security], Step); 13] = [
    ("--limit creates no cluster", PLAIN, limited_creation),
    ("one command creates a cluster", PLAIN_AND_TLS, create),
    ("a second run changes nothing, even in another order", PLAIN_AND_TLS, second_run),
    ("swapped ids, a host that is down, a missing drive and an invalid setting are refused", PLAIN, operator_mistakes),
    ("a setting or a data directory leaves only with consent", PLAIN, dropped_setting),
    ("a stopped broker keeps its security and its keys", &[Security::Tls], dropped_security),
    ("a broker that was set up by hand is adopted while another machine is down", PLAIN, adoption),
    ("a rolling restart and a rolling upgrade lose no record", PLAIN_AND_TLS, loaded_rollouts),
    ("a run that ends before the restart is made up for", PLAIN, interrupted_run),
    ("a rollout stops at a broker that does not come back", PLAIN, broken_broker),
    ("a broker that is added with --limit joins", PLAIN_AND_TLS, add_broker),
    ("secrets reach the broker, but no log and no other user", PLAIN_AND_TLS, secrets),
    ("a cluster of one broker starts again", PLAIN, single_broker),
];

const RESTART: &str = "--extra-vars=chronik_restart=true";

pub(super) fn run(cluster: &mut TestCluster) -> Result<()> {
    let security = cluster.security;
    for (what, _, step) in STEPS.iter().filter(|(_, kinds, _)| kinds.contains(&security)) {
        step(cluster).with_context(|| format!("failed: {security:?}: {what}"))?;
        println!("ok: {security:?}: {what}");
    }
    Ok(())
}

fn limited_creation(cluster: &mut TestCluster) -> Result<()> {
    cluster.play_expecting_failure(&["--limit", &address(1)], "run the playbook without --limit")
}

fn create(cluster: &mut TestCluster) -> Result<()> {
    cluster.play(&[])?;
    let id = healthy_cluster_id(cluster)?;
    let recorded = format!("grep -q 'cluster-id.*{id}' /etc/chronik/chronik.toml; systemctl is-enabled chronik");
    cluster.machines.iter().try_for_each(|machine| machine.expect(&recorded, "enabled"))
}

fn second_run(cluster: &mut TestCluster) -> Result<()> {
    cluster.hosts.reverse();
    let output = expect_restarts(cluster, &[], |cluster| cluster.play(&[]))?;
    cluster.hosts.reverse();
    let unchanged = output.lines().filter(|line| line.contains(" changed=0 ")).count();
    ensure!(unchanged == 3, "only {unchanged} hosts are unchanged");
    Ok(())
}

fn operator_mistakes(cluster: &mut TestCluster) -> Result<()> {
    let hosts = cluster.hosts.clone();
    for (wrong, reason) in [
        (vec![(1, 1), (2, 3), (3, 2)], "This host is broker 2, but its chronik_node_id is 3"),
        (vec![(1, 1), (2, 2), (3, 2)], "Each host needs a number of its own"),
        (vec![(1, 1), (2, 2), (3, 3), (4, 4)], "UNREACHABLE"),
    ] {
        cluster.hosts = wrong;
        expect_restarts(cluster, &[], |cluster| cluster.play_expecting_failure(&[RESTART], reason))?;
    }
    cluster.hosts = hosts;

    let invalid = json!({"chronik_host_settings": {"num.partitions": "many"}}).to_string();
    expect_restarts(cluster, &[], |cluster| {
        cluster.play_expecting_failure(&["--extra-vars", &invalid], "The check of broker 1 has failed")
    })?;
    cluster.machines[0].shell("! grep many /etc/chronik/chronik.toml")?;

    let third = &cluster.machines[2];
    third.shell("systemctl stop chronik; umount /var/lib/chronik; ! systemctl start chronik")?;
    third.shell("mount --bind /srv/disk1 /var/lib/chronik; umount /disk2; systemctl start chronik")?;
    third.wait_for("chronik broker list")?;
    expect_restarts(cluster, &[], |cluster| {
        cluster.play_expecting_failure(&[RESTART], "Nothing is mounted at /disk2")
    })?;
    third.expect("ls -A /disk2; mount --bind /srv/disk2 /disk2; systemctl restart chronik", "")?;
    cluster.chronik_json("broker wait 3 --until ready").map(drop)
}

fn dropped_setting(cluster: &mut TestCluster) -> Result<()> {
    let file = cluster.folder.join("host_vars").join(address(1) + ".yml");
    fs::create_dir(cluster.folder.join("host_vars"))?;
    fs::write(&file, "chronik_settings: {broker.rack: a}")?;
    expect_restarts(cluster, &[], |cluster| {
        cluster.play_expecting_failure(&[], "chronik_settings must be the same for all hosts")
    })?;
    fs::write(&file, "chronik_host_settings: {log.dirs: [/var/lib/chronik]}")?;
    expect_restarts(cluster, &[], |cluster| {
        cluster.play_expecting_failure(&[], "chronik_drop=log.dirs:/disk2/chronik")
    })?;
    fs::write(&file, "chronik_host_settings: {log.retention.hours: -1}")?;
    expect_restarts(cluster, &[1], |cluster| cluster.play(&["--limit", &address(1)]))?;
    fs::remove_file(file)?;
    let consent = "chronik_drop=log.retention.hours";
    expect_restarts(cluster, &[], |cluster| cluster.play_expecting_failure(&[], consent))?;
    expect_restarts(cluster, &[1], |cluster| cluster.play(&["--limit", &address(1), "-e", consent])).map(drop)
}

fn dropped_security(cluster: &mut TestCluster) -> Result<()> {
    cluster.machines[0].shell("systemctl stop chronik")?;
    expect_restarts(cluster, &[], |cluster| {
        cluster.play_expecting_failure(&["-e", "chronik_secure="], "The inventory lacks what broker 1 has now")
    })?;
    let keys = cluster.folder.join("secure");
    fs::rename(&keys, keys.with_extension("kept"))?;
    cluster.init_secure()?;
    expect_restarts(cluster, &[], |cluster| cluster.play_expecting_failure(&[], "chronik_drop=peer-ca.pem"))?;
    fs::remove_dir_all(&keys)?;
    fs::rename(keys.with_extension("kept"), keys)?;
    expect_restarts(cluster, &[1], |cluster| cluster.play(&["--limit", &address(1)])).map(drop)
}

fn adoption(cluster: &mut TestCluster) -> Result<()> {
    let id = healthy_cluster_id(cluster)?;
    let adopt = ["--limit", &address(1), "-e", "chronik_adopt=true"];
    let first = &cluster.machines[0];
    first.shell("systemctl stop chronik; sed -i '1d; /data-dir/s/lib/opt/' /etc/chronik/chronik.toml")?;
    cluster.play_expecting_failure(&adopt, "the role would start an empty broker")?;
    first.shell("sed -i /data-dir/s/opt/lib/ /etc/chronik/chronik.toml")?;
    with_unit_lines(first, "[Service] ExecStart= ExecStart=/bin/true", || {
        cluster.play_expecting_failure(&adopt, "does not run the package's")
    })?;
    cluster.play_expecting_failure(&adopt[..2], "whose settings the role did not write")?;
    cluster.machines[2].shell("systemctl stop chronik")?;
    cluster.machines[2].set_link("down")?;
    expect_restarts(cluster, &[1], |cluster| cluster.play(&adopt))?;
    cluster.machines[2].set_link("up")?;
    cluster.machines[2].shell("systemctl start chronik")?;
    cluster.chronik_json("broker wait 3 --until ready")?;
    ensure!(healthy_cluster_id(cluster)? == id, "the cluster has another id");
    Ok(())
}

fn single_broker(cluster: &mut TestCluster) -> Result<()> {
    cluster.hosts.clear();
    cluster.add_machine()?;
    cluster.play(&[])?;
    expect_restarts(cluster, &[cluster.machines.len()], |cluster| cluster.play(&[RESTART])).map(drop)
}

fn loaded_rollouts(cluster: &mut TestCluster) -> Result<()> {
    // If the role did not escape this rack's name in chronik.toml, the name would end its string and add a setting.
    const RACK: &str = "a\"\nnode-id = 9 # \\ ü 🦀";
    let records = load::during(cluster, |cluster| {
        cluster.variables["chronik_settings"]["broker.rack"] = RACK.into();
        expect_restarts(cluster, &[1, 2, 3], |cluster| cluster.play(&[]))?;
        cluster.variables["chronik_package"] = "{{ inventory_dir }}/../later.deb".into();
        expect_restarts(cluster, &[1, 2, 3], |cluster| cluster.play(&[])).map(drop)
    })?;
    println!("{records} records were acknowledged, and all are stored");
    let rack = &cluster.chronik_json("broker list")?["brokers"][0]["rack"];
    ensure!(rack == RACK, "the rack is {rack}");
    cluster.machines.iter().try_for_each(|machine| machine.shell("dpkg-query --show chronik | grep later$").map(drop))
}

fn interrupted_run(cluster: &mut TestCluster) -> Result<()> {
    cluster.variables["chronik_settings"]["num.partitions"] = 5.into();
    with_unit_lines(&cluster.machines[0], "[Unit] RefuseManualStop=yes", || {
        expect_restarts(cluster, &[], |cluster| cluster.play_expecting_failure(&[], "Unable to restart service"))
    })?;
    cluster.machines[0].shell("grep 'num.partitions.* 5' /etc/chronik/chronik.toml")?;
    expect_restarts(cluster, &[1], |cluster| cluster.play(&["--limit", &address(1)])).map(drop)
}

/// The step before this one has changed a setting and restarted only broker 1, so brokers 2 and 3 still need a restart.
fn broken_broker(cluster: &mut TestCluster) -> Result<()> {
    let impatient = "--extra-vars=chronik_max_wait=5s";
    with_unit_lines(&cluster.machines[0], "[Service] Environment=CHRONIK_SHARDS=many", || {
        expect_restarts(cluster, &[1], |cluster| {
            cluster.play_expecting_failure(&[impatient, RESTART], "Broker 1 is not ready")
        })?;
        expect_restarts(cluster, &[], |cluster| cluster.play_expecting_failure(&[impatient], "Broker 1 is not ready"))?;
        expect_restarts(cluster, &[], |cluster| {
            cluster.play_expecting_failure(&[impatient, "--limit", &address(2)], "Broker 2 is not stoppable")
        })
    })?;
    expect_restarts(cluster, &[1, 2, 3], |cluster| cluster.play(&[])).map(drop)
}

fn add_broker(cluster: &mut TestCluster) -> Result<()> {
    let id = healthy_cluster_id(cluster)?;
    cluster.add_machine()?;
    if cluster.security == Security::Tls {
        cluster.play_expecting_failure(&["--limit", &address(4)], "add the host with `chronik init-secure`")?;
        cluster.init_secure()?;
    }
    expect_restarts(cluster, &[4], |cluster| cluster.play(&["--limit", &address(4)]))?;
    ensure!(healthy_cluster_id(cluster)? == id, "the cluster has another id");
    cluster.machines[3].shell("! grep bootstrap /etc/chronik/chronik.toml").map(drop)
}

fn secrets(cluster: &mut TestCluster) -> Result<()> {
    let machine = &cluster.machines[0];
    let variable = format!("grep -z ^AWS_SECRET /proc/{}/environ | tr -d '\\0'", cluster.broker_pids()?[0]);
    machine.expect(&variable, &format!("AWS_SECRET_ACCESS_KEY={SECRET}"))?;
    let mut secrets = vec!["hush-hush".to_owned(), "PRIVATE KEY".to_owned()];
    if cluster.security == Security::Tls {
        secrets.push(fs::read_to_string(cluster.folder.join("secure/admin.password"))?.trim().to_owned());
    }
    for secret in secrets {
        for path in fs::read_dir(&cluster.folder)? {
            let path = path?.path();
            let is_leaked = path.extension() == Some("log".as_ref()) && fs::read_to_string(&path)?.contains(&secret);
            ensure!(!is_leaked, "{} shows a secret", path.display());
        }
        // grep's exit status is useless here, because an unreadable file makes it fail too. So the secret is planted in one
        // file, and the search as the user `nobody` must find exactly that file.
        let places = "/etc/chronik /etc/systemd/system /run/chronik-started /tmp /var/tmp ~deploy";
        let search = format!(
            "umask 022; journalctl > /var/tmp/journal; echo '{secret}' > /var/tmp/planted
             runuser -u nobody -- grep -rlsFe '{secret}' {places} | sort"
        );
        machine.expect(&search, "/var/tmp/planted")?;
    }
    Ok(())
}

/// Returns the id of the cluster, which must have a broker on every machine.
fn healthy_cluster_id(cluster: &TestCluster) -> Result<String> {
    let health = cluster.chronik_json("health")?;
    ensure!(health["brokers"] == cluster.machines.len(), "brokers are missing: {health}");
    Ok(health["cluster_id"].as_str().context("the cluster has no id")?.to_owned())
}

/// Runs `action`, and fails unless exactly the `expected` brokers were started, stopped or restarted meanwhile.
fn expect_restarts<T>(
    cluster: &TestCluster,
    expected: &[usize],
    action: impl FnOnce(&TestCluster) -> Result<T>,
) -> Result<T> {
    let before = cluster.broker_pids()?;
    let outcome = action(cluster)?;
    let after = cluster.broker_pids()?;
    let restarted = Vec::from_iter((1..=after.len()).filter(|id| before[id - 1] != after[id - 1]));
    ensure!(restarted == expected, "brokers {restarted:?} were restarted instead of {expected:?}");
    Ok(outcome)
}

/// Runs `action` while the broker's systemd unit has further lines. In `lines`, spaces separate those lines.
fn with_unit_lines(machine: &Machine, lines: &str, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let folder = "/run/systemd/system/chronik.service.d";
    machine.shell(&format!("set -f; mkdir {folder}; printf '%s\\n' {lines} > {folder}/fault.conf"))?;
    machine.shell("systemctl daemon-reload")?;
    action()?;
    machine.shell(&format!("rm -r {folder}; systemctl daemon-reload")).map(drop)
}
