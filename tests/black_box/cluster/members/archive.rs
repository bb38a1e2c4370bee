//! A new broker gets the metadata from the archive: a folder, or a real S3 server.

use std::io::{Read, Write};
use std::net::TcpStream;

use harness::process::Process;

use crate::support::broker::{Broker, Options, free_port};
use crate::support::clients::program;
use crate::support::cluster::{Backup, Cluster, LIMIT, NODES};
use crate::support::{eventually, temporary_folder};

const FREQUENT_SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=4096";

#[test]
fn a_new_broker_gets_the_metadata_from_a_folder_also_in_an_aged_cluster() {
    let folder = temporary_folder("archive-");
    let options = archiving(&format!("file://{}", folder.path().display()));
    let mut cluster = Cluster::new(3, &options).started();
    join_through_archive(&mut cluster, 4, &options);
    cluster.age(5, &options);
    join_through_archive(&mut cluster, 6, &options);
}

#[test]
#[ignore = "takes SeaweedFS: cargo xtask members"]
fn a_new_broker_gets_the_metadata_from_s3() {
    let folder = temporary_folder("s3-");
    let identities = folder.path().join("s3.json");
    let identity = r#"{"name":"test","credentials":[{"accessKey":"key","secretKey":"secret"}],"actions":["Admin"]}"#;
    let anonymous = r#"{"name":"anonymous","actions":["Admin"]}"#;
    std::fs::write(&identities, format!(r#"{{"identities":[{identity},{anonymous}]}}"#)).expect("it can be written");
    let (mut weed, s3) = (program("weed"), free_port());
    weed.args(["server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
    weed.args(["-s3.port.iceberg=0", "-master.volumeSizeLimitMB=16", &format!("-s3.port={s3}")]);
    weed.arg(format!("-dir={}", folder.path().display())).arg(format!("-s3.config={}", identities.display()));
    for port in ["master.port", "volume.port", "filer.port"] {
        weed.args([format!("-{port}={}", free_port()), format!("-{port}.grpc={}", free_port())]);
    }
    weed.arg(format!("-s3.port.grpc={}", free_port())).current_dir(folder.path());
    let mut server = Process::new(weed, folder.path().join("log")).expect("the log can be written");
    server.start().expect("SeaweedFS starts");
    eventually(2 * LIMIT, "the bucket is created", || {
        let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", s3)).ok()?, String::new());
        write!(
            stream,
            "PUT /archive HTTP/1.1\r\nHost: 127.0.0.1:{s3}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        )
        .ok()?;
        stream.read_to_string(&mut response).ok()?;
        response.starts_with("HTTP/1.1 200").then_some(())
    });
    let endpoint = format!("AWS_ENDPOINT=http://127.0.0.1:{s3}");
    let key = ["AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret"];
    let launcher = ["env", &endpoint, "AWS_ALLOW_HTTP=true", "AWS_REGION=here", key[0], key[1]];
    let options = archiving("s3://archive/a/path").launcher(&launcher);
    join_through_archive(&mut Cluster::new(3, &options).started(), 4, &options);
}

#[test]
fn a_rehearsed_recovery_that_shares_the_archive_leaves_the_cluster_alone() {
    let folder = temporary_folder("archive-");
    let options = Options::default().arguments(&["--metadata-archive", &format!("file://{}", folder.path().display())]);
    let mut cluster = Cluster::new(3, &options).started();
    let id = cluster.metadata(1).cluster_id.expect("it has one").to_string();
    assert_eq!(cluster.create_topic(1, "kept"), 0);
    // No other broker runs, as on a spare machine.
    cluster.kill(&NODES);
    let original = Backup::of(&cluster, 1);
    let data_dir = format!("--data-dir={}", cluster[1].data_dir().display());
    let command = ["recover-metadata", "--node-id=1", &data_dir, "--lost=2,3", "--cluster-id", &id];
    let (status, output) = Broker::run_to_end(&command, LIMIT);
    assert!(status.success(), "{output}");
    cluster[1].launch_only();
    cluster[1].await_logged("the archive has the snapshot");
    cluster.kill(&[1]);
    original.restore(&cluster);

    cluster.launch(&NODES);
    cluster.restart_each();
    cluster.await_members(&NODES, &[]);
    assert!(NODES.iter().all(|node| !cluster[*node].log().contains("is taken from the archive")));
    assert_eq!(cluster.topics(2), ["kept"]);
}

fn archiving(archive: &str) -> Options {
    Options::with(&[FREQUENT_SNAPSHOTS, "balance.interval.ms=1000"]).arguments(&["--metadata-archive", archive])
}

fn join_through_archive(cluster: &mut Cluster, new: i32, options: &Options) {
    let nodes = cluster.running();
    let uploads =
        || nodes.iter().map(|node| cluster[*node].log().matches("the archive has the snapshot").count()).sum();
    let (earlier, mut topics): (usize, _) = (uploads(), cluster.topics(2).len());
    eventually(LIMIT, "the archive has a new snapshot", || {
        assert_eq!(cluster.create_topic_with(2, &format!("topic-{topics}"), 1, 3), 0);
        topics += 1;
        (uploads() > earlier).then_some(())
    });
    cluster.add(new, 2, options);
    cluster.launch(&[new]);
    assert!(cluster[new].log().contains("is taken from the archive"), "{}", cluster[new].log());
    assert_eq!(cluster.topics(new).len(), topics);
}
