//! `chronik dev`: runs brokers as child processes, in a temporary folder.
//!
//! *Invariants*: the brokers listen on loopback only, take no setting from the environment, and end with this process,
//! however it ends. Only the folder that this process has created is deleted.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use kafka_client::Client;
use kafka_protocol::messages::MetadataRequest;
use operator::init_secure::{self, ADMIN_OFFSET, PEER_OFFSET};
use operator::{Outcome, Verdict, note};
use rustix::process::{Signal, set_parent_process_death_signal};

use crate::Result;
use crate::process::{SERVER_PROGRAM, installed_server_path};
use crate::profile::{self, DEV, DevProfile, at};
use crate::stop::Stop;
use crate::terminal::{say, table};

const START_TIME_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The number of brokers
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|it| it.parse::<u16>()))]
    brokers: u16,
    /// The first broker's port. The others take the next ones; peers use a port + 100, and status pages + 4000
    #[arg(long, value_name = "N", default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..61_000))]
    port: u16,
    /// Turns on TLS, SASL and ACLs, with the super user admin
    #[arg(long)]
    secure: bool,
    /// Gives every broker a setting; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

struct Broker {
    id: u16,
    port: u16,
    log: PathBuf,
    process: Child,
}

pub(crate) fn run(args: &Args) -> Outcome {
    args.check_ports()?;
    let stop = Stop::on_signals();
    let folder =
        tempfile::Builder::new().prefix("chronik-dev-").permissions(PermissionsExt::from_mode(0o700)).tempdir();
    let folder = folder.map_err(at(&std::env::temp_dir()))?;
    let properties = args.prepare(folder.path())?;
    let login = kafka_client::Settings::read(&properties).map_err(|error| error.to_string())?;
    let mut brokers: Vec<Broker> =
        args.nodes().map(|(id, port)| args.start(id, port, folder.path())).collect::<Result<_>>()?;

    let began = Instant::now();
    while !brokers.iter().all(|broker| broker.sees(args.brokers, &login)) {
        if let Some(why) = brokers.iter_mut().find_map(Broker::why_ended) {
            return Err(why.into());
        }
        if stop.is_asked() || began.elapsed() > START_TIME_MAX {
            return Err(format!("the cluster has not come up\n{}", brokers[0].last_lines()).into());
        }
        std::thread::sleep(PAUSE);
    }
    let profile = DevProfile::offer(&properties);
    let flags = match (&profile, profile::current()?) {
        (Some(_), Some(other)) if other != DEV => {
            note(format_args!("The current profile is {other}. Commands without --profile {DEV} go to its cluster."));
            format!(" --profile {DEV}")
        }
        (Some(_), _) => String::new(),
        (None, _) => format!(" --command-config {}", properties.display()),
    };
    say(args.instructions(&brokers, folder.path(), &flags))?;

    // Killing one broker of three is a thing to try, so the others go on.
    while !stop.is_asked() {
        brokers.retain_mut(|broker| broker.why_ended().inspect(|why| why.lines().for_each(note)).is_none());
        if brokers.is_empty() {
            return Err("no broker is left".to_owned().into());
        }
        std::thread::sleep(PAUSE);
    }
    Ok(Verdict::Fine)
}

impl Args {
    fn nodes(&self) -> impl Iterator<Item = (u16, u16)> {
        (1..=self.brokers).zip(self.port..)
    }

    /// Another cluster on these ports would pass for this one.
    fn check_ports(&self) -> Result<(), String> {
        let offsets = [0, ADMIN_OFFSET].into_iter().chain((self.brokers > 1).then_some(PEER_OFFSET));
        for port in offsets.flat_map(|offset| self.nodes().map(move |(_, port)| port + offset)) {
            TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                .map_err(|error| format!("cannot use port {port}: {error}; choose others with --port"))?;
        }
        Ok(())
    }

    /// Writes the files of the cluster, and returns the one for clients.
    fn prepare(&self, folder: &Path) -> Result<PathBuf> {
        let path = folder.join("client.properties");
        if self.secure {
            init_secure::write_local(folder, self.brokers.into(), self.port)?;
        } else {
            let servers = Vec::from_iter(self.nodes().map(|(_, port)| format!("localhost:{port}"))).join(",");
            fs::write(&path, format!("bootstrap.servers={servers}\n")).map_err(at(&path))?;
        }
        Ok(path)
    }

    fn start(&self, id: u16, port: u16, folder: &Path) -> Result<Broker> {
        let mut flags = format!("run --data-dir data-{id} --shards 1 --no-pin");
        if self.secure {
            flags += &format!(" --config node-{id}/chronik.toml");
        } else {
            flags += &format!(" --node-id {id} --kafka-port {port}");
            if self.brokers > 1 {
                let peers =
                    Vec::from_iter(self.nodes().map(|(id, port)| format!("{id}@localhost:{}", port + PEER_OFFSET)));
                flags +=
                    &format!(" --raft-addr 127.0.0.1:{} --peers {} --bootstrap", port + PEER_OFFSET, peers.join(","));
            }
        }
        let log = folder.join(format!("broker-{id}.log"));
        let mut command = Command::new(installed_server_path());
        command.args(flags.split(' ')).args(self.set.iter().flat_map(|setting| ["--set", setting])).current_dir(folder);
        command
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("CHRONIK_")));
        // A first consumer need not wait for others here. As a variable, this gives way to --set.
        command.env("CHRONIK_GROUP_INITIAL_REBALANCE_DELAY_MS", "0");
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log).map_err(at(&log))?)
            .process_group(0);
        // SAFETY: prctl is a plain system call, which a forked child may make.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?)) };
        let process = command.spawn().map_err(|error| {
            format!("cannot start {SERVER_PROGRAM}, which must be beside this program or in PATH: {error}")
        })?;
        Ok(Broker { id, port, log, process })
    }

    fn instructions(&self, brokers: &[Broker], folder: &Path, flags: &str) -> String {
        let (scheme, secrets) = match self.secure {
            true => ("https", "\nIt also has admin.password, and client.properties and kcat.conf for other clients."),
            false => ("http", ""),
        };
        let rows = brokers.iter().map(|it| {
            let page = format!("{scheme}://localhost:{}", it.port + ADMIN_OFFSET);
            [it.id.to_string(), format!("localhost:{}", it.port), page, it.process.id().to_string()]
        });
        let (brokers, folder) = (table(["BROKER", "KAFKA CLIENTS", "STATUS PAGE", "PID"], rows), folder.display());
        format!(
            "{brokers}
The folder {folder} has the data and the logs.{secrets}

Try this in another terminal:
  chronik topic create greetings{flags}
  echo hello | chronik produce greetings{flags}
  chronik consume greetings{flags}

The cluster is ready. Ctrl-C stops it, and deletes the folder."
        )
    }
}

impl Broker {
    fn sees(&self, brokers: u16, login: &kafka_client::Settings) -> bool {
        let mut client = Client::new(vec![format!("localhost:{}", self.port)], Duration::from_secs(2), login.clone());
        client.call(&MetadataRequest::default()).is_ok_and(|it| it.brokers.len() == usize::from(brokers))
    }

    fn why_ended(&mut self) -> Option<String> {
        let status = self.process.try_wait().ok()??;
        let log = if status.code().is_some_and(|code| code != 0) { self.last_lines() } else { String::new() };
        Some(format!("broker {} has ended ({status})\n{log}", self.id))
    }

    fn last_lines(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines = Vec::from_iter(log.lines());
        lines[lines.len().saturating_sub(5)..].join("\n")
    }
}

/// The data is about to be deleted, so there is nothing to hand over or to flush.
impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
