//! kcat, the most common command-line client besides Kafka's own.

use crate::support::clients::kcat;
use crate::support::shared;

#[test]
#[ignore = "needs cargo xtask tools"]
fn kcat_produces_lists_reads_and_queries() {
    let (bootstrap, topic) = shared::new_topic("kcat", 2, &[]);
    let broker = ["-b", &bootstrap, "-t", &topic];
    let run = |arguments: &[&str], input: &str| kcat(&[&broker, arguments].concat(), input.as_bytes());
    for codec in ["none", "gzip", "snappy", "lz4"] {
        let produce = ["-P", "-p", "1", "-K", ":", "-H", "from=kcat", "-z", codec, "-X", "acks=all"];
        run(&produce, &format!("k:{codec}\n"));
    }
    let read = run(&["-C", "-p", "1", "-o", "beginning", "-e", "-q", "-f", "%o %k %s %h %p\n"], "");
    assert_eq!(read, "0 k none from=kcat 1\n1 k gzip from=kcat 1\n2 k snappy from=kcat 1\n3 k lz4 from=kcat 1\n");
    let last = run(&["-C", "-p", "1", "-o", "-1", "-e", "-q"], "");
    assert_eq!(last, "lz4\n");
    let listed = run(&["-L"], "");
    assert!(listed.contains(&format!("topic \"{topic}\" with 2 partitions")), "{listed}");
    let found = kcat(&["-b", &bootstrap, "-Q", "-t", &format!("{topic}:1:-1")], b"");
    assert!(found.contains("[1] offset 4"), "{found}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kcat_produces_idempotently_what_it_reads_from_a_pipe() {
    let (bootstrap, topic) = shared::new_topic("kcat-pipe", 1, &[]);
    let lines: String = (0..20_000).map(|n| format!("{n}\n")).collect();
    let idempotent = ["-b", &bootstrap, "-t", &topic, "-P", "-p", "0", "-X", "enable.idempotence=true"];
    kcat(&idempotent, lines.as_bytes());
    let read = kcat(&["-b", &bootstrap, "-t", &topic, "-C", "-p", "0", "-o", "beginning", "-e", "-q"], b"");
    assert!(read == lines);
}
