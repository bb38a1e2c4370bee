//! `chronik init-secure`: writes the keys, users and settings of a secure broker or cluster.
//!
//! Map: `layout` says which brokers there are, `folder` creates files, `texts` has their contents and the instructions.
//! *Invariants*: a run only adds what is missing, so it may be repeated. No password is printed. A broker's folder has no
//! CA's key and no absolute path, so it can be copied to its machine.

mod folder;
mod layout;
#[cfg(test)]
mod tests;
mod texts;

use std::path::{Path, PathBuf};

use auth::settings::Secret;
use config::address::Advertised;
use tls::issue::{Authority, CERTIFICATE_DAYS, Issued};

use crate::{Failure, Outcome, Verdict};
use folder::{Folder, PRIVATE, PUBLIC};
pub use layout::{ADMIN_OFFSET, PEER_OFFSET};
use layout::{Layout, Node, Role};

const BROKERS: &str = "brokers.txt";
const CLIENTS_CA: &str = "ca/clients.pem";
const PEERS_CA: &str = "ca/peers.pem";
const PASSWORD: &str = "admin.password";
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Where to write; a second run adds what is missing, and overwrites nothing
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The brokers of a cluster, as clients and other brokers reach them; name localhost three times to try a cluster on
    /// this machine [default: a standalone broker on localhost]
    #[arg(long, value_name = "HOST[:PORT],..", value_delimiter = ',', value_parser = |text: &str| text.trim().parse::<Advertised>())]
    hosts: Vec<Advertised>,
    /// The Kafka port; further brokers on one host take the next ones. Peers use it + 100, the admin listener + 4000
    #[arg(long, value_name = "N", default_value_t = 9092)]
    port: u16,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let instructions = write(args).map_err(Failure::Final)?;
    crate::print(&instructions, false);
    Ok(Verdict::Fine)
}

/// Writes the files for brokers on this machine, with consecutive ports.
pub fn write_local(folder: &Path, brokers: usize, port: u16) -> Result<(), String> {
    let hosts = vec![Advertised { host: "localhost".into(), port: None }; if brokers > 1 { brokers } else { 0 }];
    write(&Args { folder: folder.to_owned(), hosts, port }).map(drop)
}

/// Returns the instructions.
fn write(args: &Args) -> Result<String, String> {
    let mut folder = Folder::at(&args.folder)?;
    let mut layout = match folder.read(BROKERS)? {
        Some(text) => Layout::parse(&text).map_err(|why| format!("{}: {why}", folder.path(BROKERS).display()))?,
        None => {
            let ours = ["ca", "ca.pem", PASSWORD, "client.properties", "kcat.conf", "node-1"];
            if let Some(name) = ours.iter().find(|name| folder.has(name)) {
                return Err(format!(
                    "{} exists, but not {BROKERS} beside it; name a new folder",
                    folder.path(name).display()
                ));
            }
            Layout::default()
        }
    };
    let known = layout.nodes.len();
    layout.add(&args.hosts, args.port)?;

    // Before the first change, so that a run that lacks one of them leaves the folder as it is.
    let is_in_use = folder.has("ca.pem");
    if let Some(name) = [CLIENTS_CA, PEERS_CA, PASSWORD].iter().find(|name| is_in_use && !folder.has(name)) {
        return Err(format!(
            "{} is missing, and a new one would not fit the brokers; put it back",
            folder.path(name).display()
        ));
    }
    folder.append(BROKERS, &layout.nodes[known..].iter().map(|node| format!("{node}\n")).collect::<String>())?;
    let (clients, clients_certificate) = authority(&mut folder, CLIENTS_CA, "clients")?;
    let (peers, peers_certificate) = authority(&mut folder, PEERS_CA, "peers")?;
    folder.create(PASSWORD, PRIVATE, &format!("{}\n", uuid::Uuid::new_v4().simple()))?;
    let password = Secret::new(folder.read(PASSWORD)?.unwrap_or_default().trim());
    if password.expose().is_empty()
        || !password.expose().bytes().all(|it| it.is_ascii_graphic() && !b"\"\\".contains(&it))
    {
        let path = folder.path(PASSWORD);
        return Err(format!("{}: it must be one word in ASCII, without `\"` and `\\`", path.display()));
    }

    folder.create("ca.pem", PUBLIC, &clients_certificate)?;
    folder.create("client.properties", PRIVATE, &texts::client_properties(&layout, &clients_certificate, &password))?;
    folder.create("kcat.conf", PRIVATE, &texts::kcat_conf(&layout, &folder.absolute("ca.pem"), &password))?;
    // The operator may have edited the users since the first run, and all brokers need the same.
    let users = layout.nodes.iter().map(|node| format!("{}/users", node.folder())).find(|name| folder.has(name));
    for node in &layout.nodes {
        let name = |file: &str| format!("{}/{file}", node.folder());
        folder.create(&name("chronik.toml"), PRIVATE, &texts::settings(node, &layout))?;
        match &users {
            Some(original) => folder.copy(original, &name("users"), PRIVATE)?,
            None => folder.create(&name("users"), PRIVATE, &texts::users(&password))?,
        }
        // The admin listener has this certificate too, and is asked on loopback.
        folder.create(&name("broker.pem"), PRIVATE, &identity(&clients, node, true)?)?;
        if node.role != Role::Standalone {
            folder.create(&name("peer.pem"), PRIVATE, &identity(&peers, node, node.address.is_loopback())?)?;
            folder.create(&name("peer-ca.pem"), PUBLIC, &peers_certificate)?;
        }
    }
    Ok(texts::instructions(&folder, &layout))
}

/// Opens the CA in the file `name`, which is made if it is missing. Also returns its certificate.
fn authority(folder: &mut Folder, name: &str, purpose: &str) -> Result<(Authority, String), String> {
    // Two clusters' CAs may meet in one trust store, where equal names confuse OpenSSL.
    let title = format!("Chronik CA for {purpose} {:08x}", uuid::Uuid::new_v4().as_fields().0);
    folder.create(name, PRIVATE, &together(&Authority::generate(&title).map_err(|error| error.to_string())?))?;
    let text = folder.read(name)?.unwrap_or_default();
    Authority::read(&text).map_err(|error| format!("{}: {error}; restore it", folder.path(name).display()))
}

fn identity(authority: &Authority, node: &Node, with_loopback: bool) -> Result<String, String> {
    let host = node.address.host.trim_end_matches('.');
    let others = LOOPBACK.into_iter().filter(|other| with_loopback && *other != host);
    let hosts: Vec<&str> = [host].into_iter().chain(others).collect();
    let issued = authority.issue(&node.folder(), &hosts, CERTIFICATE_DAYS).map_err(|error| error.to_string())?;
    Ok(together(&issued))
}

/// One file for both, so that a renewal replaces them at once.
fn together(issued: &Issued) -> String {
    format!("{}{}", issued.certificate, issued.key.expose())
}
