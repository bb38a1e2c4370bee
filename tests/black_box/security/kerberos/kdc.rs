//! MIT's KDC on loopback, with its files in a temporary folder.
//!
//! Invariants: no program that this module sets up reads the machine's own Kerberos files, or asks DNS.

use std::net::TcpStream;
use std::process::Command;

use harness::process::Process;

use crate::security::rig::Files;
use crate::support::broker::{Broker, free_port};
use crate::support::clients::{program, succeed};

pub(super) const HOST: &str = "127.0.0.1";

pub(super) struct Kdc {
    pub process: Process,
    pub files: Files,
}

impl Kdc {
    /// Starts a KDC that knows the service `kafka`, and the users `admin` and `alice`. Each of them gets a file
    /// `NAME.keytab`.
    pub(super) fn start() -> Kdc {
        let files = Files::new();
        let folder = files.folder().display();
        let address = format!("{HOST}:{}", free_port());
        let settings = format!(
            "[libdefaults]
             default_realm = CHRONIK.TEST
             default_ccache_name = {folder}/tickets
             dns_canonicalize_hostname = false
             dns_lookup_kdc = false
             udp_preference_limit = 1
             [realms]
             CHRONIK.TEST = {{
                 kdc = {address}
                 kdc_listen = {address}
                 kdc_tcp_listen = {address}
                 database_name = {folder}/principals
                 key_stash_file = {folder}/stash
             }}\n"
        );
        files.write("krb5.conf", &settings);
        succeed(in_realm(&files, program("kdb5_util")).args(["create", "-s", "-P", "for this test"]));
        let mut server = in_realm(&files, program("krb5kdc"));
        server.arg("-n");
        let mut kdc = Kdc { process: Process::new(server, files.path("kdc.log")).expect("a log"), files };
        for principal in [&format!("kafka/{HOST}"), "admin", "alice"] {
            kdc.add(principal);
        }
        kdc.process.start().expect("it is installed");
        kdc.process.await_until(|| TcpStream::connect(&address).is_ok()).expect("the KDC listens");
        kdc
    }

    /// Creates a principal with a random key. Its keytab is named after the principal's first component, as in
    /// `kafka.keytab`.
    pub(super) fn add(&self, principal: &str) {
        succeed(self.prepare(program("kadmin.local")).args(["addprinc", "-randkey", principal]));
        self.change_key(principal, principal.split('/').next().expect("a component"));
    }

    /// Makes the KDC count the principal's failed logins, as Active Directory does.
    pub(super) fn require_preauthentication(&self, principal: &str) {
        succeed(self.prepare(program("kadmin.local")).args(["modprinc", "+requires_preauth", principal]));
    }

    pub(super) fn failed_logins(&self, principal: &str) -> usize {
        let text = succeed(self.prepare(program("kadmin.local")).args(["getprinc", principal]));
        text.lines().find_map(|line| line.strip_prefix("Failed password attempts: ")?.parse().ok()).expect("it says")
    }

    /// Gives the principal a new key, and appends that key to the file `NAME.keytab`.
    pub(super) fn change_key(&self, principal: &str, name: &str) {
        succeed(self.prepare(program("kadmin.local")).args(["ktadd", "-k", &format!("{name}.keytab"), principal]));
    }

    /// Logs in as `user`, which replaces the tickets in the default cache.
    pub(super) fn kinit(&self, user: &str) {
        succeed(self.prepare(program("kinit")).args(["-kt", &format!("{user}.keytab"), user]));
    }

    /// Sets the environment and the working directory with which `command` uses this KDC.
    pub(super) fn prepare(&self, command: Command) -> Command {
        in_realm(&self.files, command)
    }

    /// Configures the broker so that its SASL listeners accept this KDC's tickets as well as PLAIN.
    pub(super) fn enrol(&self, broker: &mut Broker) {
        let folder = self.files.folder().display();
        // The library's own folder for its replay cache does not exist, because logins must not need it.
        broker.options.launcher =
            vec!["env".into(), format!("KRB5_CONFIG={folder}/krb5.conf"), format!("TMPDIR={folder}/missing")];
        let settings = ["sasl.enabled.mechanisms=GSSAPI,PLAIN", "sasl.kerberos.keytab={files}/kafka.keytab"];
        broker.set(&settings, &self.files);
    }
}

fn in_realm(files: &Files, mut command: Command) -> Command {
    command.envs(["KRB5_CONFIG", "KRB5_KDC_PROFILE"].map(|name| (name, files.path("krb5.conf"))));
    command.env("JAVA_TOOL_OPTIONS", "-Djava.security.krb5.conf=krb5.conf").env_remove("KRB5CCNAME");
    command.current_dir(files.folder());
    command
}
