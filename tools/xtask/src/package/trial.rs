//! Takes the packages through their life on a fresh Debian system, with the commands of docs/operate/install.md.
//!
//! The .rpm is installed with Debian's `rpm`, whose database is empty. So the .rpm's dependencies are not checked.
//!
//! Not here: the checks of single files, which are quick enough for the gate (tests/black_box/package.rs).

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use project::workspace;

use super::RELEASE;
use super::machine::Machine;

const READY: &str = "curl -sf localhost:13092/ready";
const READ: &str = "kcat -b localhost:9092 -C -t kept -o beginning -e -q";
const PID: &str = "systemctl show --value --property MainPID chronik";
/// The version of the package from which the upgrades start. Its release is lower than ours but its number of commits is
/// higher, which tests that the release decides the order of versions.
const EARLIER_VERSION: &str = "0.1.0+r99999.ffffffff";
const RPM: &str = "rpm --force-debian --nodeps";

type Step = fn(&Machine) -> Result<()>;

const STEPS: [(&str, Step); 10] = [
    ("the unit runs a broker as its own user, which takes a record", start),
    ("systemd restarts a killed broker", crash),
    ("apt upgrades release 0.1.0, keeps the settings and restarts nothing", upgrade),
    ("invalid settings are not retried", invalid_settings),
    ("a broker of a cluster runs with only the system calls of seccomp.json, on a further drive", confined),
    ("removing and purging stop the broker and keep its data", remove),
    ("the .rpm creates the user and starts nothing, and its broker reads that data and takes more", rpm_install),
    ("rpm upgrades release 0.1.0, keeps the settings and restarts nothing", rpm_upgrade),
    ("erasing stops the broker and keeps its data and settings, which the next installation uses", rpm_erase),
    ("the tarball's broker reads that data", from_tarball),
];

pub(super) fn run(binaries: &Path, deb: &Path, rpm: &Path, tarball: &Path) -> Result<()> {
    let mut machine = Machine::fresh()?;
    let earlier = super::rpm(binaries, &machine.root.join("opt"), EARLIER_VERSION)?;
    fs::rename(earlier, machine.root.join("opt/earlier.rpm"))?;
    fs::copy(rpm, machine.root.join("opt/chronik.rpm"))?;
    fs::copy(deb, machine.root.join("opt/chronik.deb"))?;
    fs::copy(tarball, machine.root.join("opt/chronik.tar.gz"))?;
    machine.shell("unshare --net apt-get install --yes /opt/chronik.deb")?;
    machine.expect("command -v cargo rustc || stat -c %U /var/lib/chronik", "chronik")?;
    println!("ok: the .deb installs in a chroot without Rust or a network");
    machine.shell("apt-get update; apt-get install --yes --no-install-recommends rpm")?;
    machine.boot()?;
    for (what, step) in STEPS {
        step(&machine).with_context(|| format!("failed: {what}"))?;
        println!("ok: {what}");
    }
    Ok(())
}

fn start(machine: &Machine) -> Result<()> {
    machine.expect("systemd-analyze verify --man=no chronik.service 2>&1", "")?;
    expect_notices(machine, "/usr")?;
    machine.expect(PID, "0")?;
    machine.shell("systemctl enable --now chronik")?;
    machine.wait_for(READY)?;
    machine.expect(&format!("stat -c %U /proc/$({PID})"), "chronik")?;
    machine.shell("echo hello | kcat -b localhost:9092 -P -t kept -X acks=-1")?;
    machine.expect("chronik consume kept --until-end", "hello")?;
    machine.expect(READ, "hello")
}

fn crash(machine: &Machine) -> Result<()> {
    machine.shell("systemctl kill --kill-whom main --signal KILL chronik")?;
    machine.wait_for(&format!("systemctl show --property NRestarts chronik | grep =1; {READY}"))?;
    machine.expect(READ, "hello")
}

fn upgrade(machine: &Machine) -> Result<()> {
    let pid = machine.shell(PID)?;
    machine.shell(&format!(
        "dpkg-deb --raw-extract /opt/chronik.deb /opt/earlier
         sed -i 's/^Version: .*/Version: {EARLIER_VERSION}/' /opt/earlier/DEBIAN/control
         dpkg-deb -Znone --build /opt/earlier"
    ))?;
    machine.shell("dpkg --install /opt/earlier.deb; rm -r /opt/earlier /opt/earlier.deb")?;
    // apt would refuse a downgrade here, so success shows that our version counts as the higher one.
    machine.shell("echo '# mine' >> /etc/chronik/chronik.toml; apt-get install --yes /opt/chronik.deb")?;
    machine.expect("dpkg-query --show --showformat '${Version}' chronik | cut -d + -f 1", RELEASE)?;
    machine.expect("tail -n 1 /etc/chronik/chronik.toml", "# mine")?;
    machine.expect(PID, &pid)
}

fn invalid_settings(machine: &Machine) -> Result<()> {
    machine.shell("echo CHRONIK_SHARDS=many > /etc/chronik/environment; systemctl restart chronik")?;
    machine.wait_for("systemctl is-failed chronik")?;
    machine.expect("systemctl show --value --property ExecMainStatus chronik", "2")?;
    machine.shell("rm /etc/chronik/environment").map(drop)
}

/// systemd loads the profile's list, and kills the broker for any other call. The profile answers clone3 with ENOSYS.
fn confined(machine: &Machine) -> Result<()> {
    let profile: serde_json::Value = serde_json::from_str(&workspace::read("packaging/seccomp.json")?)?;
    let rules = profile["syscalls"].as_array().context("the profile has no rules")?;
    let names = rules.iter().filter_map(|rule| rule["names"].as_array()).flatten().filter_map(|name| name.as_str());
    let calls = names.collect::<Vec<_>>().join(" ");
    let settings = "CHRONIK_DATA_DIR=/disk1/chronik CHRONIK_RAFT_ADDR=127.0.0.1:9192 \
                    CHRONIK_BOOTSTRAP=true CHRONIK_PIN=true";
    machine.shell(&format!(
        "install -d -o chronik -g chronik /disk1/chronik
         mkdir /run/systemd/system/chronik.service.d
         printf '%s\\n' [Service] Restart=no SystemCallErrorNumber= SystemCallFilter= 'SystemCallFilter=clone3 {calls}' \
             'Environment={settings}' > /run/systemd/system/chronik.service.d/confined.conf
         systemctl daemon-reload
         systemctl start chronik"
    ))?;
    machine.wait_for(READY)?;
    machine.shell("echo other | kcat -b localhost:9092 -P -t kept -X acks=-1; curl -sf localhost:13092/metrics")?;
    machine.expect("kcat -b localhost:9092 -G readers -X auto.offset.reset=earliest -e -q kept", "other")?;
    machine.expect("systemctl stop chronik; systemctl show --value --property Result chronik", "success")?;
    machine.shell("rm -r /run/systemd/system/chronik.service.d; systemctl daemon-reload").map(drop)
}

fn remove(machine: &Machine) -> Result<()> {
    machine.shell("systemctl start chronik")?;
    machine.wait_for(READY)?;
    machine.shell("dpkg --remove chronik; test -f /etc/chronik/chronik.toml")?;
    machine.expect(PID, "0")?;
    machine.shell("dpkg --purge chronik")?;
    machine.expect("find /etc /usr -name '*chronik*'", "")?;
    machine.expect("stat -c %U /var/lib/chronik/meta.properties", "chronik")
}

fn rpm_install(machine: &Machine) -> Result<()> {
    machine.shell(&format!("userdel chronik; {RPM} --install /opt/chronik.rpm; chown -R chronik: /var/lib/chronik"))?;
    expect_notices(machine, "/usr")?;
    machine.expect("systemctl is-enabled chronik || true", "disabled")?;
    machine.expect(PID, "0")?;
    machine.shell("systemctl enable --now chronik")?;
    machine.wait_for(READY)?;
    machine.expect(READ, "hello")?;
    machine.shell("chronik topic create more; echo again | chronik produce more")?;
    machine.expect("chronik consume more --until-end", "again")
}

fn rpm_upgrade(machine: &Machine) -> Result<()> {
    let pid = machine.shell(PID)?;
    machine.shell(&format!(
        "{RPM} --upgrade --oldpackage /opt/earlier.rpm
         echo '# mine' >> /etc/chronik/chronik.toml
         {RPM} --upgrade /opt/chronik.rpm"
    ))?;
    machine.expect("rpm --query --queryformat '%{VERSION}' chronik | cut -d + -f 1", RELEASE)?;
    // rpm's flags c (config) and n (noreplace) keep an edited file even when a release changes the packaged one.
    let flags = "rpm --query --queryformat '[%{FILEFLAGS:fflags} %{FILENAMES}\\n]' chronik | grep /etc/chronik/";
    machine.expect(flags, "cn /etc/chronik/chronik.toml")?;
    machine.expect("tail -n 1 /etc/chronik/chronik.toml; systemctl is-enabled chronik", "# mine\nenabled")?;
    machine.expect(PID, &pid)
}

fn rpm_erase(machine: &Machine) -> Result<()> {
    machine.shell(&format!("{RPM} --erase chronik"))?;
    machine.expect(PID, "0")?;
    machine.expect("find /etc /usr -name '*chronik*'", "/etc/chronik\n/etc/chronik/chronik.toml")?;
    machine.expect("stat -c %U /var/lib/chronik/meta.properties", "chronik")?;
    machine.shell(&format!("{RPM} --install /opt/chronik.rpm"))?;
    machine.expect("tail -n 1 /etc/chronik/chronik.toml", "# mine")?;
    machine.shell(&format!("{RPM} --erase chronik; rm -r /etc/chronik")).map(drop)
}

fn from_tarball(machine: &Machine) -> Result<()> {
    machine.shell(
        "userdel chronik
         tar -xf /opt/chronik.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir
         systemd-sysusers
         install -d -o chronik -g chronik -m 0750 /var/lib/chronik
         chown -R chronik: /var/lib/chronik
         install -D -m 0644 /usr/local/share/chronik/chronik.toml /etc/chronik/chronik.toml
         systemctl daemon-reload
         systemctl enable --now chronik",
    )?;
    expect_notices(machine, "/usr/local")?;
    machine.wait_for(READY)?;
    machine.expect(READ, "hello")
}

fn expect_notices(machine: &Machine, prefix: &str) -> Result<()> {
    machine.shell(&format!("grep -q librdkafka/LICENSE {prefix}/share/doc/chronik/NOTICES")).map(drop)
}
