//! Coming from Apache Kafka: converted settings start brokers. `cargo xtask clients` tests MirrorMaker.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::MetadataRequest;

use crate::support::broker::{Broker, Options, free_port};
use crate::support::clients::{self, Output};
use crate::support::load::{LIMIT, Record, create_topic, produce, read_all};
use crate::support::manual::Manual;
use crate::support::{eventually, temporary_folder};

/// Saves the properties as Windows does, and converts them. Returns the command's output and the settings file.
fn convert(folder: &Path, name: &str, properties: &str) -> (Output, PathBuf) {
    let (input, settings) = (folder.join(format!("{name}.properties")), folder.join(format!("{name}.toml")));
    fs::write(&input, format!("\u{feff}{}", properties.replace('\n', "\r\n"))).expect("it can be written");
    let output = Manual::open("").with("FILE", input.display()).shell(r#"chronik-server convert "$FILE""#);
    fs::write(&settings, &output.stdout).expect("it can be written");
    (output, settings)
}

/// Starts the broker with nothing but the file.
fn start(broker: &mut Broker, settings: &Path) {
    let mut command = std::process::Command::new(broker.command.get_program());
    command.env_clear().arg("--config").arg(settings).arg("run");
    broker.command = command;
    harness::process::Process::start(broker).expect("the server binary runs");
}

#[test]
fn converted_files_start_a_cluster_that_leaves_kafkas_directories_alone() {
    let folder = temporary_folder("convert-");
    let mut brokers = [1, 2, 3].map(|node| (node, free_port(), Broker::new(Options::default())));
    let voters = brokers.each_ref().map(|(node, port, _)| format!("{node}@localhost:{port}")).join(",");
    for (node, controller_port, broker) in &mut brokers {
        let kafkas = folder.path().join(format!("kafka-{node}"));
        fs::create_dir(&kafkas).unwrap();
        let properties = format!(
            "process.roles=broker,controller\nnode.id={node}\ncontroller.quorum.voters={voters}\n\
             listeners=PLAINTEXT://localhost:{},CONTROLLER://localhost:{controller_port}\n\
             controller.listener.names=CONTROLLER\nbroker.rack=rack-{node}\nlog.dirs={}\nnum.io.threads=8\n",
            broker.port(),
            kafkas.display()
        );
        let (output, settings) = convert(folder.path(), &format!("server-{node}"), &properties);
        assert!(output.status.success() && output.stderr.contains("num.io.threads (line 8)"), "{}", output.stderr);
        start(broker, &settings);
    }
    brokers.iter_mut().for_each(|(_, _, broker)| broker.await_ready());

    let first = &brokers[0].2;
    create_topic(&first.bootstrap(), "t", 1, &[]);
    produce(&first.bootstrap(), "t", 0, &[], &[Record::of("x")]);
    assert_eq!(read_all(&first.bootstrap(), "t", 0).len(), 1);
    let told = first.connect().ask(&MetadataRequest::default(), 9).brokers;
    for (node, _, broker) in &brokers {
        let told = told.iter().find(|told| told.node_id == *node).expect("it has joined");
        assert_eq!((told.port, told.rack.as_deref()), (broker.port().into(), Some(format!("rack-{node}").as_str())));
        assert_eq!(fs::read_dir(folder.path().join(format!("kafka-{node}"))).unwrap().count(), 0);
        assert!(folder.path().join(format!("kafka-{node}-chronik/meta.properties")).exists());
    }
}

#[test]
fn neither_kafkas_file_nor_an_incomplete_conversion_starts_a_broker() {
    let folder = temporary_folder("convert-");
    let properties = "node.id=1\nlisteners=SSL://localhost:9093\nssl.key.password=hush\n";
    let (Output { status, stdout, stderr }, settings) = convert(folder.path(), "server", properties);
    assert_eq!(status.code(), Some(3), "{stderr}");
    assert!(
        stderr.contains("ssl.keystore.location") && !stderr.contains("hush") && stdout.contains("hush"),
        "{stderr}"
    );

    let renamed = folder.path().join("kafka.conf");
    fs::write(&renamed, properties).unwrap();
    for (file, remedy) in [(settings, "replace FILL IN"), (renamed, "convert")] {
        let (status, said) = Broker::run_to_end(&["--config", file.to_str().unwrap(), "run"], LIMIT);
        assert!(status.code() == Some(2) && said.contains(remedy), "{said}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_converted_broker_keeps_its_key_store_and_asks_clients_for_certificates() {
    let (folder, mut broker) = (temporary_folder("convert-"), Broker::new(Options::default()));
    let (path, port) = (folder.path().display(), broker.port());
    let properties = format!(
        "node.id=1\nlisteners=OUT://localhost:{port}\nlistener.security.protocol.map=OUT:SSL\nlog.dirs={path}/kafka\n\
         ssl.keystore.location={path}/keys.p12\nssl.keystore.password=hush #=1\nssl.truststore.location={path}/own.pem\n\
         ssl.client.auth=required\n"
    );
    fs::write(folder.path().join("server.properties"), properties).unwrap();
    let script = r#"cd "$FOLDER"; umask 022
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout own.key -out own.pem
        openssl pkcs12 -export -in own.pem -inkey own.key -passout 'pass:hush #=1' -out keys.p12
        chronik-server convert server.properties > chronik.toml"#;
    let output = Manual::open("").with("FOLDER", &path).shell(script);
    assert!(output.status.success() && !output.stderr.contains("hush"), "{}", output.stderr);
    let settings = folder.path().join("chronik.toml");
    assert_eq!(fs::metadata(&settings).unwrap().permissions().mode() & 0o777, 0o640);
    start(&mut broker, &settings);
    broker.await_ready();

    let lists = |more: &str| {
        let arguments =
            format!("-L -m 1 -b localhost:{port} -X security.protocol=SSL -X ssl.ca.location=own.pem {more}");
        let mut kcat = clients::program("kcat");
        clients::run(kcat.args(arguments.split_whitespace()).current_dir(&folder), b"", LIMIT).status.success()
    };
    let certificate = "-X ssl.certificate.location=own.pem -X ssl.key.location=own.key";
    eventually(LIMIT, "a client with a certificate gets in", || lists(certificate).then_some(()));
    assert!(!lists(""));
}
