//! What docs/operate/ansible.md promises, step by step. Each but the last leaves a whole cluster and a correct inventory.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::site::{SECRET, Site, address};
use super::{Security, load};
use crate::package::machine::Machine;

type Step = fn(&mut Site) -> Result<()>;

const BOTH: &[Security] = &[Security::Plain, Security::Tls];
const PLAIN: &[Security] = &[Security::Plain];

const STEPS: [(&str, &[Security], Step); 13] = [
    ("--limit creates no cluster", PLAIN, limited_creation),
    ("one command creates a cluster", BOTH, create),
    ("a second run changes nothing, even in another order", BOTH, repeat),
    ("swapped ids, a host that is down, a missing drive and an invalid setting are refused", PLAIN, slips),
    ("a setting or a data directory leaves only with consent", PLAIN, dropped_setting),
    ("a stopped broker keeps its security and its keys", &[Security::Tls], dropped_security),
    ("a broker that was set up by hand is adopted while another machine is down", PLAIN, adoption),
    ("a rolling restart and a rolling upgrade lose no record", BOTH, loaded_rollouts),
    ("a run that ends before the restart is made up for", PLAIN, interrupted),
    ("a rollout stops at a broker that does not come back", PLAIN, broken_broker),
    ("a broker that is added with --limit joins", BOTH, add_broker),
    ("secrets reach the broker, but no log and no other user", BOTH, secrets),
    ("a cluster of one broker starts again", PLAIN, single_broker),
];

const RESTART: &str = "--extra-vars=chronik_restart=true";

pub(super) fn run(site: &mut Site) -> Result<()> {
    let security = site.security;
    for (what, _, step) in STEPS.iter().filter(|(_, kinds, _)| kinds.contains(&security)) {
        step(site).with_context(|| format!("failed: {security:?}: {what}"))?;
        println!("ok: {security:?}: {what}");
    }
    Ok(())
}

fn limited_creation(site: &mut Site) -> Result<()> {
    site.fail(&["--limit", &address(1)], "run the playbook without --limit")
}

fn create(site: &mut Site) -> Result<()> {
    site.play(&[])?;
    let id = healthy_cluster(site)?;
    let recorded = format!("grep -q 'cluster-id.*{id}' /etc/chronik/chronik.toml; systemctl is-enabled chronik");
    site.machines.iter().try_for_each(|machine| machine.expect(&recorded, "enabled"))
}

fn repeat(site: &mut Site) -> Result<()> {
    site.hosts.reverse();
    let output = restarting(site, &[], |site| site.play(&[]))?;
    site.hosts.reverse();
    let unchanged = output.lines().filter(|line| line.contains(" changed=0 ")).count();
    ensure!(unchanged == 3, "only {unchanged} hosts are unchanged");
    Ok(())
}

fn slips(site: &mut Site) -> Result<()> {
    let hosts = site.hosts.clone();
    for (wrong, reason) in [
        (vec![(1, 1), (2, 3), (3, 2)], "This host is broker 2, but its chronik_node_id is 3"),
        (vec![(1, 1), (2, 2), (3, 2)], "Each host needs a number of its own"),
        (vec![(1, 1), (2, 2), (3, 3), (4, 4)], "UNREACHABLE"),
    ] {
        site.hosts = wrong;
        restarting(site, &[], |site| site.fail(&[RESTART], reason))?;
    }
    site.hosts = hosts;

    let invalid = json!({"chronik_host_settings": {"num.partitions": "many"}}).to_string();
    restarting(site, &[], |site| site.fail(&["--extra-vars", &invalid], "The check of broker 1 has failed"))?;
    site.machines[0].shell("! grep many /etc/chronik/chronik.toml")?;

    let third = &site.machines[2];
    third.shell("systemctl stop chronik; umount /var/lib/chronik; ! systemctl start chronik")?;
    third.shell("mount --bind /srv/disk1 /var/lib/chronik; umount /disk2; systemctl start chronik")?;
    third.wait_for("chronik broker list")?;
    restarting(site, &[], |site| site.fail(&[RESTART], "Nothing is mounted at /disk2"))?;
    third.expect("ls -A /disk2; mount --bind /srv/disk2 /disk2; systemctl restart chronik", "")?;
    site.ask("broker wait 3 --until ready").map(drop)
}

fn dropped_setting(site: &mut Site) -> Result<()> {
    let file = site.folder.join("host_vars").join(address(1) + ".yml");
    fs::create_dir(site.folder.join("host_vars"))?;
    fs::write(&file, "chronik_settings: {broker.rack: a}")?;
    restarting(site, &[], |site| site.fail(&[], "chronik_settings must be the same for all hosts"))?;
    fs::write(&file, "chronik_host_settings: {log.dirs: [/var/lib/chronik]}")?;
    restarting(site, &[], |site| site.fail(&[], "chronik_drop=log.dirs:/disk2/chronik"))?;
    fs::write(&file, "chronik_host_settings: {log.retention.hours: -1}")?;
    restarting(site, &[1], |site| site.play(&["--limit", &address(1)]))?;
    fs::remove_file(file)?;
    let consent = "chronik_drop=log.retention.hours";
    restarting(site, &[], |site| site.fail(&[], consent))?;
    restarting(site, &[1], |site| site.play(&["--limit", &address(1), "-e", consent])).map(drop)
}

fn dropped_security(site: &mut Site) -> Result<()> {
    site.machines[0].shell("systemctl stop chronik")?;
    restarting(site, &[], |site| site.fail(&["-e", "chronik_secure="], "The inventory lacks what broker 1 has now"))?;
    let keys = site.folder.join("secure");
    fs::rename(&keys, keys.with_extension("kept"))?;
    site.init_secure()?;
    restarting(site, &[], |site| site.fail(&[], "chronik_drop=peer-ca.pem"))?;
    fs::remove_dir_all(&keys)?;
    fs::rename(keys.with_extension("kept"), keys)?;
    restarting(site, &[1], |site| site.play(&["--limit", &address(1)])).map(drop)
}

fn adoption(site: &mut Site) -> Result<()> {
    let cluster = healthy_cluster(site)?;
    let adopt = ["--limit", &address(1), "-e", "chronik_adopt=true"];
    let first = &site.machines[0];
    first.shell("systemctl stop chronik; sed -i '1d; /data-dir/s/lib/opt/' /etc/chronik/chronik.toml")?;
    site.fail(&adopt, "the role would start an empty broker")?;
    first.shell("sed -i /data-dir/s/opt/lib/ /etc/chronik/chronik.toml")?;
    with_unit_lines(first, "[Service] ExecStart= ExecStart=/bin/true", || {
        site.fail(&adopt, "does not run the package's")
    })?;
    site.fail(&adopt[..2], "whose settings the role did not write")?;
    site.machines[2].shell("systemctl stop chronik")?;
    site.machines[2].set_link("down")?;
    restarting(site, &[1], |site| site.play(&adopt))?;
    site.machines[2].set_link("up")?;
    site.machines[2].shell("systemctl start chronik")?;
    site.ask("broker wait 3 --until ready")?;
    ensure!(healthy_cluster(site)? == cluster, "the cluster has another id");
    Ok(())
}

fn single_broker(site: &mut Site) -> Result<()> {
    site.hosts.clear();
    site.add_machine()?;
    site.play(&[])?;
    restarting(site, &[site.machines.len()], |site| site.play(&[RESTART])).map(drop)
}

fn loaded_rollouts(site: &mut Site) -> Result<()> {
    // Unescaped, this text would end its string and add a setting.
    const RACK: &str = "a\"\nnode-id = 9 # \\ ü 🦀";
    let records = load::during(site, |site| {
        site.variables["chronik_settings"]["broker.rack"] = RACK.into();
        restarting(site, &[1, 2, 3], |site| site.play(&[]))?;
        site.variables["chronik_package"] = "{{ inventory_dir }}/../later.deb".into();
        restarting(site, &[1, 2, 3], |site| site.play(&[])).map(drop)
    })?;
    println!("{records} records were acknowledged, and all are stored");
    let rack = &site.ask("broker list")?["brokers"][0]["rack"];
    ensure!(rack == RACK, "the rack is {rack}");
    site.machines.iter().try_for_each(|machine| machine.shell("dpkg-query --show chronik | grep later$").map(drop))
}

fn interrupted(site: &mut Site) -> Result<()> {
    site.variables["chronik_settings"]["num.partitions"] = 5.into();
    with_unit_lines(&site.machines[0], "[Unit] RefuseManualStop=yes", || {
        restarting(site, &[], |site| site.fail(&[], "Unable to restart service"))
    })?;
    site.machines[0].shell("grep 'num.partitions.* 5' /etc/chronik/chronik.toml")?;
    restarting(site, &[1], |site| site.play(&["--limit", &address(1)])).map(drop)
}

/// Brokers 2 and 3 are still due for the restart of the last step.
fn broken_broker(site: &mut Site) -> Result<()> {
    let impatient = "--extra-vars=chronik_max_wait=5s";
    with_unit_lines(&site.machines[0], "[Service] Environment=CHRONIK_SHARDS=many", || {
        restarting(site, &[1], |site| site.fail(&[impatient, RESTART], "Broker 1 is not ready"))?;
        restarting(site, &[], |site| site.fail(&[impatient], "Broker 1 is not ready"))?;
        restarting(site, &[], |site| site.fail(&[impatient, "--limit", &address(2)], "Broker 2 is not stoppable"))
    })?;
    restarting(site, &[1, 2, 3], |site| site.play(&[])).map(drop)
}

fn add_broker(site: &mut Site) -> Result<()> {
    let cluster = healthy_cluster(site)?;
    site.add_machine()?;
    if site.security == Security::Tls {
        site.fail(&["--limit", &address(4)], "add the host with `chronik init-secure`")?;
        site.init_secure()?;
    }
    restarting(site, &[4], |site| site.play(&["--limit", &address(4)]))?;
    ensure!(healthy_cluster(site)? == cluster, "the cluster has another id");
    site.machines[3].shell("! grep bootstrap /etc/chronik/chronik.toml").map(drop)
}

fn secrets(site: &mut Site) -> Result<()> {
    let machine = &site.machines[0];
    let variable = format!("grep -z ^AWS_SECRET /proc/{}/environ | tr -d '\\0'", site.processes()?[0]);
    machine.expect(&variable, &format!("AWS_SECRET_ACCESS_KEY={SECRET}"))?;
    let mut secrets = vec!["hush-hush".to_owned(), "PRIVATE KEY".to_owned()];
    if site.security == Security::Tls {
        secrets.push(fs::read_to_string(site.folder.join("secure/admin.password"))?.trim().to_owned());
    }
    for secret in secrets {
        for path in fs::read_dir(&site.folder)? {
            let path = path?.path();
            let is_leaked = path.extension() == Some("log".as_ref()) && fs::read_to_string(&path)?.contains(&secret);
            ensure!(!is_leaked, "{} shows a secret", path.display());
        }
        // grep also fails for each file that it may not read. So only a planted copy shows that the search has run.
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
fn healthy_cluster(site: &Site) -> Result<String> {
    let health = site.ask("health")?;
    ensure!(health["brokers"] == site.machines.len(), "brokers are missing: {health}");
    Ok(health["cluster_id"].as_str().context("the cluster has no id")?.to_owned())
}

/// Demands that `action` starts or stops exactly these brokers.
fn restarting<T>(site: &Site, expected: &[usize], action: impl FnOnce(&Site) -> Result<T>) -> Result<T> {
    let before = site.processes()?;
    let outcome = action(site)?;
    let after = site.processes()?;
    let restarted = Vec::from_iter((1..=after.len()).filter(|id| before[id - 1] != after[id - 1]));
    ensure!(restarted == expected, "brokers {restarted:?} were restarted instead of {expected:?}");
    Ok(outcome)
}

/// Adds lines, which are separated by spaces, to the broker's unit for the time of `action`.
fn with_unit_lines(machine: &Machine, lines: &str, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let folder = "/run/systemd/system/chronik.service.d";
    machine.shell(&format!("set -f; mkdir {folder}; printf '%s\\n' {lines} > {folder}/fault.conf"))?;
    machine.shell("systemctl daemon-reload")?;
    action()?;
    machine.shell(&format!("rm -r {folder}; systemctl daemon-reload")).map(drop)
}
