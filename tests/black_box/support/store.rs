//! A test's object store: a directory, or a real S3 server on loopback.
//!
//! The tests look into a server with curl, so that they do not depend on the broker's own client.

pub(crate) mod mock;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::process::Process;

use super::broker::{Broker, Options, free_port};
use super::clients::{program, succeed};
use super::cluster::LIMIT;
use super::{eventually, temporary_folder};

const BUCKET: &str = "history";
const PATH: &str = "a/path";
pub(crate) const SECRET: &str = "the-right-secret";
const MARKER: &str = "chronik-store";

pub(crate) struct Store {
    server: Option<Server>,
    folder: tempfile::TempDir,
}

struct Server {
    process: Process,
    port: u16,
    /// The access key that may create buckets.
    administrator: &'static str,
}

impl Store {
    /// The store that `cargo xtask tiering --store` has chosen.
    pub(crate) fn chosen() -> Store {
        match std::env::var("CHRONIK_TIERING_STORE").as_deref() {
            Ok("seaweedfs") | Err(_) => Store::seaweedfs(),
            Ok("minio") => Store::minio(),
            Ok("directory") => Store::directory(),
            Ok(other) => panic!("{other} is no kind of store"),
        }
    }

    pub(crate) fn directory() -> Store {
        let store = Store { server: None, folder: temporary_folder("store-") };
        fs::create_dir(store.root()).and_then(|()| fs::write(store.root().join(MARKER), "")).expect("a directory");
        store
    }

    /// A copy of a directory. It lacks what brokers remove meanwhile.
    pub(crate) fn copy(&self) -> Store {
        let copy = Store::directory();
        for (bytes, key) in files(&self.root(), "").keys().filter_map(|key| Some((self.get(key)?, key))) {
            let file = copy.root().join(key);
            fs::create_dir_all(file.with_file_name("")).and_then(|()| fs::write(file, bytes)).expect("it is written");
        }
        copy
    }

    pub(crate) fn seaweedfs() -> Store {
        let (folder, mut weed, port) = (temporary_folder("store-"), server_program("weed"), free_port());
        let identity = |name: &str, actions: &[&str]| {
            let credentials = serde_json::json!([{"accessKey": name, "secretKey": SECRET}]);
            serde_json::json!({"name": name, "credentials": credentials, "actions": actions})
        };
        // An administrator's upload would create a missing bucket.
        let identities = [identity("admin", &["Admin"]), identity("broker", &["Read", "Write", "List"])];
        let identities = serde_json::json!({"identities": identities}).to_string();
        fs::write(folder.path().join("s3.json"), identities).expect("it can be written");
        weed.args(["server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=."]);
        weed.args(["-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=f.sock"]);
        weed.args(["-master.volumeSizeLimitMB=1024", "-volume.max=100", "-master.electionTimeout=1s"]);
        weed.arg("-master.resumeState");
        for (name, port) in [("s3", port), ("master", free_port()), ("volume", free_port()), ("filer", free_port())] {
            weed.args([format!("-{name}.port={port}"), format!("-{name}.port.grpc={}", free_port())]);
        }
        Store::serve(weed, port, "admin", folder)
    }

    fn minio() -> Store {
        let (mut minio, port) = (server_program("minio"), free_port());
        minio.args(["server", "data", "--certs-dir=certs", &format!("--address=127.0.0.1:{port}")]);
        minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        minio.envs([("MINIO_ROOT_USER", "broker"), ("MINIO_ROOT_PASSWORD", SECRET)]);
        Store::serve(minio, port, "broker", temporary_folder("store-"))
    }

    fn serve(mut command: Command, port: u16, administrator: &'static str, folder: tempfile::TempDir) -> Store {
        command.current_dir(folder.path());
        let process = Process::new(command, folder.path().join("log")).expect("the log can be written");
        let mut store = Store { server: Some(Server { process, port, administrator }), folder };
        store.start();
        store
    }

    pub(crate) fn url(&self) -> String {
        match self.server {
            Some(_) => format!("s3://{BUCKET}/{PATH}"),
            None => format!("file://{}", self.root().display()),
        }
    }

    /// Makes this the remote storage of a broker.
    pub(crate) fn attach(&self, options: Options) -> Options {
        self.log_in(options, SECRET).arguments(&["--remote-storage", &self.url()])
    }

    pub(crate) fn log_in(&self, options: Options, secret: &str) -> Options {
        self.server.iter().fold(options, |options, server| with_endpoint(options, server.port, secret))
    }

    /// Kills the server, or leaves an empty mount point in place of the directory.
    pub(crate) fn stop(&mut self) {
        let root = self.root();
        match &mut self.server {
            Some(server) => server.process.kill_if_running(),
            None => fs::rename(&root, root.with_extension("away")).and_then(|()| fs::create_dir(&root)).expect("moved"),
        }
    }

    pub(crate) fn start(&mut self) {
        let root = self.root();
        match &mut self.server {
            Some(server) => server.start(),
            None => fs::rename(root.with_extension("away"), root).expect("nothing was written to the mount point"),
        }
    }

    /// Freezes the server during `work`. A directory cannot hang, so it is away instead.
    pub(crate) fn frozen_during<T>(&mut self, work: impl FnOnce() -> T) -> T {
        self.signal_or(libc::SIGSTOP, Store::stop);
        let outcome = work();
        self.signal_or(libc::SIGCONT, Store::start);
        outcome
    }

    fn signal_or(&mut self, signal: i32, otherwise: fn(&mut Store)) {
        match &self.server {
            Some(server) => server.process.signal(signal).expect("it runs"),
            None => otherwise(self),
        }
    }

    /// The keys and sizes of the objects of all topics.
    pub(crate) fn objects(&self) -> BTreeMap<String, u64> {
        let mut objects = self.server.as_ref().map_or_else(|| files(&self.root(), ""), Server::list);
        objects.retain(|key, _| key != MARKER && !key.starts_with("brokers/"));
        objects
    }

    /// The files of the clusters' signs of life, in a directory.
    pub(crate) fn signs(&self) -> Vec<PathBuf> {
        let keys = files(&self.root(), "").into_keys().filter(|key| key.contains("/signs-") && !key.contains("/."));
        keys.map(|key| self.root().join(key)).collect()
    }

    /// The file of the first part of the upload that ends at this offset, in a directory with one partition.
    pub(crate) fn part_file(&self, end_offset: i64) -> PathBuf {
        let is_it = |key: &String| key.contains(&format!("/{end_offset}-")) && key.ends_with(".upload/0");
        self.root().join(self.objects().into_keys().find(is_it).expect("it is uploaded"))
    }

    pub(crate) fn get(&self, key: &str) -> Option<Vec<u8>> {
        let Some(server) = &self.server else { return fs::read(self.root().join(key)).ok() };
        let output = server.curl().arg(server.url(&format!("/{PATH}/{key}"))).output().expect("curl runs");
        output.status.success().then_some(output.stdout)
    }

    /// Downloads objects one after the other over one connection, and discards them.
    pub(crate) fn download<'a>(&self, keys: impl Iterator<Item = &'a String>) {
        let server = self.server.as_ref().expect("the store is a server");
        let download = |key| ["-o".to_owned(), "/dev/null".to_owned(), server.url(&format!("/{PATH}/{key}"))];
        succeed(server.curl().arg("--fail-early").args(keys.flat_map(download)));
    }

    fn root(&self) -> PathBuf {
        self.folder.path().join("mount")
    }
}

impl Server {
    /// Returns once the server accepts objects.
    fn start(&mut self) {
        self.process.start().expect("the server starts");
        let put = |path| self.curl().args(["-X", "PUT", "-H", "Content-Length: 0", &self.url(path)]).output();
        let ready = harness::poll(3 * LIMIT, 15 * harness::PAUSE, "the store accepts an object", || {
            // After a restart, the bucket exists.
            put("")?;
            let probe = self.curl().args(["-T", "/etc/os-release", &self.url("/probe")]).output()?;
            Ok(probe.status.success().then_some(()))
        });
        ready.unwrap_or_else(|error| panic!("{error}\n{}", self.process.log_tail()));
    }

    fn list(&self) -> BTreeMap<String, u64> {
        let (mut objects, mut last) = (BTreeMap::new(), String::new());
        loop {
            let page = succeed(self.curl().arg(self.url(&format!("?marker={}", last.replace('/', "%2F")))));
            let values = |tag| page.split(tag).skip(1).filter_map(|rest| rest.split('<').next());
            for (key, size) in values("<Key>").zip(values("<Size>")) {
                let relative = key.strip_prefix(&format!("{PATH}/")).map(str::to_owned);
                objects.extend(relative.zip(size.parse().ok()));
                key.clone_into(&mut last);
            }
            if !page.contains("<IsTruncated>true") {
                return objects;
            }
        }
    }

    fn url(&self, rest: &str) -> String {
        format!("http://127.0.0.1:{}/{BUCKET}{rest}", self.port)
    }

    fn curl(&self) -> Command {
        let mut curl = program("curl");
        curl.args(["-fsS", "--max-time", "30", "--noproxy", "127.0.0.1", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-u", &format!("{}:{SECRET}", self.administrator)]);
        curl
    }
}

/// Waits until a new cluster accepts tiered topics: each broker must have reported its store.
pub(crate) fn await_reported(broker: &Broker) {
    let request =
        harness::requests::create_topic("probe", 1, 1, &[("remote.storage.enable", "true")]).with_validate_only(true);
    eventually(LIMIT, "tiering is allowed", || {
        broker.connect().try_ask(&request, 7).filter(|it| it.topics[0].error_code == 0)
    });
}

/// Gives a broker the environment for an S3 server on this port of loopback. The broker trusts no certificate, as on a
/// system without the package ca-certificates: plain HTTP must work there.
fn with_endpoint(options: Options, port: u16, secret: &str) -> Options {
    let (endpoint, secret) =
        (format!("AWS_ENDPOINT=http://127.0.0.1:{port}"), format!("AWS_SECRET_ACCESS_KEY={secret}"));
    options.launcher(&[
        "env",
        "--unset=SSL_CERT_DIR",
        "SSL_CERT_FILE=/dev/null",
        &endpoint,
        "AWS_ALLOW_HTTP=true",
        "AWS_REGION=us-east-1",
        "AWS_ACCESS_KEY_ID=broker",
        &secret,
    ])
}

/// A program that xtask has installed below the build folder, or else one in `PATH`.
fn server_program(name: &str) -> Command {
    let installed = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(name).join("env/bin").join(name);
    if installed.exists() { Command::new(installed) } else { program(name) }
}

/// Skips what brokers remove meanwhile.
fn files(folder: &Path, prefix: &str) -> BTreeMap<String, u64> {
    let mut found = BTreeMap::new();
    for entry in folder.read_dir().into_iter().flatten().flatten() {
        let key = format!("{prefix}{}", entry.file_name().display());
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files(&entry.path(), &format!("{key}/"))),
            metadata => found.extend(metadata.map(|it| (key, it.len()))),
        }
    }
    found
}
