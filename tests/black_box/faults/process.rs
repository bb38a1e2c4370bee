//! Starting a broker twice or with wrong settings, stopping it normally, and the metrics of its process.

use metrics::table::Metric;
use metrics::tables;

use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::load::{LIMIT, create_topic, read};
use crate::support::pump::Pump;
use crate::support::temporary_folder;
use crate::support::wire::{Wire, batch, frame};

#[test]
fn a_second_process_on_the_same_data_is_refused() {
    let broker = Broker::start();
    let data = broker.data_dir().display().to_string();
    let (status, said) =
        Broker::run_to_end(&["standalone", "--kafka-port", "0", "--admin-port", "0", "--data-dir", &data], LIMIT);
    assert!(!status.success());
    assert!(said.contains(&data), "it names the folder: {said}");
    create_topic(&broker.bootstrap(), "t", 1, &[]);
}

#[test]
fn a_second_broker_on_the_same_port_is_refused() {
    let broker = Broker::start();
    let folder = temporary_folder("test-");
    let (port, data) = (broker.port().to_string(), folder.path().display().to_string());
    let (status, said) =
        Broker::run_to_end(&["standalone", "--kafka-port", &port, "--admin-port", "0", "--data-dir", &data], LIMIT);
    assert!(!status.success());
    assert!(said.contains(&port), "it names the port: {said}");
    create_topic(&broker.bootstrap(), "t", 1, &[]);
}

#[test]
fn sigterm_under_load_ends_with_0_and_the_producer_goes_on_after_the_restart() {
    let mut broker = Broker::start();
    create_topic(&broker.bootstrap(), "t", 3, &[]);
    let pump = Pump::start(&broker.bootstrap(), "t", 3, 1);
    for _ in 0..3 {
        pump.advance(2000);
        let status = broker.stop(LIMIT);
        assert_eq!(status.code(), Some(0), "{status}");
        broker.launch();
    }
    pump.advance(2000);
    pump.finish();
}

#[test]
fn wrong_settings_are_refused_with_a_helpful_error() {
    let folder = temporary_folder("test-");
    let data = folder.path().display().to_string();
    for (arguments, expected) in [
        (["--advertised-addr", "0.0.0.0"], "0.0.0.0"),
        (["--advertised-addr", "host:1:2"], "host:1:2"),
        (["--set", "num.partition=3"], "num.partitions"),
        (["--set", "num.partitions=many"], "num.partitions"),
        (["--set", "log.cleaner.enable=false"], "log.cleaner.enable"),
    ] {
        let all =
            [&["standalone", "--kafka-port", "0", "--admin-port", "0", "--data-dir", &data], &arguments[..]].concat();
        let (status, said) = Broker::run_to_end(&all, LIMIT);
        assert!(!status.success(), "{arguments:?}");
        assert!(said.contains(expected), "{arguments:?}: {said}");
        assert!(!said.contains("panicked"), "{arguments:?}: {said}");
    }
}

/// Metrics that change only when something fails, or that may stay zero in this test.
const STILL: &[&str] = &[
    "chronik_troubles",
    "chronik_topic_remote_size_bytes",
    "chronik_topic_remote_backlog_bytes",
    "chronik_topic_remote_uploaded_bytes_total",
    "chronik_topic_remote_downloaded_bytes_total",
    "chronik_topic_remote_errors_total",
    "chronik_topic_remote_mended_total",
    "chronik_topic_importing_partitions",
    "chronik_topic_import_silence_seconds",
    "chronik_flush_reused_bytes_total",
    "chronik_metadata_conflicts",
    "chronik_duplicate_refused",
    "chronik_logins_total",
    "chronik_request_time_throttled_total",
    "chronik_mutations_refused_total",
    "chronik_logins_failed_total",
    "chronik_denials_total",
    "chronik_requests_throttled_total",
    "chronik_admin_logins_failed_total",
    "chronik_audit_dropped_total",
    "chronik_certificate_expiry_seconds",
    "chronik_reload_failed",
    "chronik_peer_connections",
    "chronik_clock_error_seconds",
    "chronik_moving_partitions",
    "chronik_isr_shrinks_total",
    "chronik_isr_expands_total",
    "chronik_unclean_elections_total",
    "chronik_failover_loss_records",
    "chronik_failover_loss_ms",
    "chronik_topic_failover_loss_records",
    "chronik_balancer_advised_moves",
    "chronik_balancer_planned_moves",
    "chronik_balancer_stuck_replicas",
    "chronik_connections_refused_total",
    "chronik_connection_refusals_total",
    "chronik_connections_accept_errors_total",
    "chronik_connections_idle_closed_total",
    "chronik_cross_shard_calls_total",
    "chronik_connections_moved_total",
    "chronik_memory_used_bytes",
    "chronik_fetch_sessions",
    "chronik_fetch_sessions_declined_total",
    "chronik_share_sessions",
    "chronik_producers_forgotten_total",
    "chronik_transactions_total",
    "chronik_share_locks",
    "chronik_share_locks_expired_total",
    "chronik_share_records_accepted_total",
    "chronik_share_records_rejected_total",
    "chronik_share_records_given_up_total",
    "chronik_group_locks",
    "chronik_group_locks_expired_total",
    "chronik_group_records_accepted_total",
    "chronik_group_records_rejected_total",
    "chronik_group_records_given_up_total",
    "chronik_transactions_timed_out_total",
    "chronik_transactions_open",
    "chronik_transaction_oldest_seconds",
    "chronik_transactional_ids",
    "chronik_late_transaction_partitions",
    "chronik_log_dir_failed",
    "chronik_log_dir_limit_bytes",
    "chronik_log_dir_refusing",
    "chronik_log_dir_deleted_bytes_total",
    "chronik_log_dir_set_aside_bytes",
    // These need a block device. The simulator's tests check them.
    "chronik_log_dir_written_bytes_total",
    "chronik_write_amplification_percent",
    "chronik_log_dir_set_aside_only_copies",
    "chronik_set_aside_total",
    "chronik_logs_offline",
    "chronik_metrics_omitted_series",
    "chronik_recovery_scanned_bytes_total",
    "chronik_recovery_torn_tails_total",
    "chronik_flush_barrier",
    "chronik_background_delayed_operations",
    "chronik_raft_leader_count",
    "chronik_partition_log_start_offset",
    // The tests of repairs check these metrics.
    "chronik_scrub_bytes_total",
    "chronik_scrub_age_seconds",
    "chronik_damaged_segments_total",
    "chronik_repaired_segments_total",
    "chronik_logs_damaged",
    "chronik_unrepairable_offsets",
    // The compaction and group tests check these metrics.
    "chronik_compaction_removed_bytes_total",
    "chronik_background_paused_us_total",
    "chronik_groups",
    "chronik_group_members",
    "chronik_group_lag",
    "chronik_group_lag_seconds",
    "chronik_group_partition_lag_seconds",
    "chronik_group_stalled_partitions",
    "chronik_group_commit_age_seconds",
    "chronik_group_committed_offset",
    "chronik_group_partition_lag",
    "chronik_group_rebalances_total",
    // A standalone broker does not replicate: the cluster tests check these metrics.
    "chronik_replication_errors_total",
    "chronik_disk_trouble",
    "chronik_replication_in_bytes_total",
    "chronik_replication_out_bytes_total",
    "chronik_replication_window_bytes",
    "chronik_replication_lag_ms",
    "chronik_raft_follower_lag",
    "chronik_raft_follower_lag_entries",
    "chronik_raft_follower_lag_ms",
    "chronik_topic_follower_lag_entries",
    "chronik_under_replicated_partitions",
    "chronik_topic_under_replicated_partitions",
    "chronik_under_min_isr_partitions",
    "chronik_offline_partitions",
    "chronik_brokers",
    "chronik_brokers_live",
    "chronik_broker_failures",
    "chronik_link_round_trip_seconds",
    "chronik_link_delays_writes",
    "chronik_link_waits_total",
    "chronik_link_wait_seconds_total",
    "chronik_link_sent_segments_total",
    "chronik_link_retransmitted_segments_total",
    "chronik_link_stalled",
];

#[test]
fn the_metrics_move_under_load() {
    let broker = Broker::start();
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    let pump = Pump::start(&bootstrap, "t", 1, 2);
    pump.advance(1000);
    assert!(read(&bootstrap, "t", 0, 0, 1000).len() >= 1000);
    // Enough partitions for the shard to use its journal.
    create_topic(&bootstrap, "wide", 100, &[]);
    let mut wire = Wire::connect(&bootstrap);
    eventually(LIMIT, "the journal is used", || {
        wire.produce_to_all("wide", 100, &batch(&[b"a"])).expect("a response");
        (broker.scrape()["chronik_flush_journalled_logs_total"] > 0.0).then_some(())
    });
    wire.produce("nowhere", 0, -1, batch(&[b"a"]));
    wire.send_raw(&frame(b"no request")).expect("open");
    assert!(wire.is_closed());
    let documented = || tables().into_iter().flat_map(|(_, _, rows)| rows).map(Metric::family);
    eventually(LIMIT, "what is documented has moved", || {
        let values = broker.scrape();
        let moved = |family: &str| values.iter().any(|(series, value)| is_of(series, family) && *value > 0.0);
        let still: Vec<&str> = documented().filter(|family| !STILL.contains(family) && !moved(family)).collect();
        // libtest shows this only if the test fails.
        println!("still: {still:?}");
        still.is_empty().then_some(())
    });
    let values = broker.scrape();
    assert_eq!(values["chronik_errors_total{code=\"3\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}"], 1.0);
    assert!(values["chronik_fetch_records_total"] >= 1000.0);
    assert_eq!(values["chronik_requests_malformed_total"], 1.0);
    for (head, path) in [("HTTP/1.1 200", "/live"), ("HTTP/1.1 200", "/ready"), ("HTTP/1.1 404", "/nothing")] {
        assert!(broker.admin_get(path).is_some_and(|answer| answer.starts_with(head)), "{path}");
    }
    let page = broker.admin_get("/").expect("an answer");
    assert!(page.contains("Cluster") && !page.contains("not known yet"), "{page}");
    pump.finish();
    // Requests must release the memory that they held.
    eventually(LIMIT, "no request holds memory", || (broker.request_bytes() == 0.0).then_some(()));
}

/// Whether a series belongs to this metric family. A series may have labels, and a histogram's series name ends in
/// `_count`.
fn is_of(series: &str, family: &str) -> bool {
    let name = series.split('{').next().unwrap_or(series);
    name == family || name.strip_suffix("_count") == Some(family)
}
