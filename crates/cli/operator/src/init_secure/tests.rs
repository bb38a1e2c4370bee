//! Which brokers the runs of `init-secure` add. The black-box tests start them.

use super::layout::Layout;

/// `brokers.txt` after a run with each list of hosts.
fn after(runs: &[&str]) -> Result<String, String> {
    runs.iter().try_fold(String::new(), |text, hosts| {
        let hosts: Vec<_> = hosts.split_terminator(',').map(|host| host.parse().unwrap()).collect();
        let mut layout = Layout::parse(&text)?;
        layout.add(&hosts, 9092)?;
        Ok(layout.nodes.iter().map(|node| format!("{node}\n")).collect())
    })
}

#[test]
fn a_later_run_adds_the_hosts_that_are_new() {
    let four = "node-1 a:9092 voter\nnode-2 b:9092 voter\nnode-3 c:9092 voter\nnode-4 d:9092 joins\n";
    for runs in [&["a,b,c,d"][..], &["a,b,c", "d"], &["a,b,c", "d,C,b,a", "", "d:9092"]] {
        assert_eq!(after(runs).unwrap(), four, "{runs:?}");
    }
    assert_eq!(after(&["", "", "localhost"]).unwrap(), "node-1 localhost:9092 standalone\n");
    assert_eq!(after(&["a,b,c,d,e,f,g"]).unwrap().matches("voter").count(), 5);
}

#[test]
fn brokers_of_one_machine_get_different_ports() {
    let three = "node-1 localhost:9092 voter\nnode-2 127.0.0.1:9093 joins\nnode-3 [::1]:9094 joins\n";
    assert_eq!(after(&["localhost,127.0.0.1", "localhost,localhost,::1"]).unwrap(), three);
}

#[test]
fn brokers_that_cannot_work_together_are_refused() {
    for (runs, why) in [
        (&["", "a"][..], "standalone"),
        (&["a,localhost"], "loopback"),
        (&["a:9092,a:9192"], "needs this port"),
        (&["a:62000"], "from 1 to 61535"),
    ] {
        assert!(after(runs).unwrap_err().contains(why), "{runs:?}");
    }
}
