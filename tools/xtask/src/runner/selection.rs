//! Which tests the quick commands have time for. Each list has the beginnings of the tests' names.
//!
//! Not here: the gate, which runs every test.

use anyhow::{Result, ensure};

/// The black-box tests of `cargo xtask check`: a real client, replication, and a restart.
pub(crate) const BLACK_BOX_OF_CHECK: &[&str] = &[
    "clients::librdkafka::",
    "cluster::replication::a_leader_that_lost_its_followers",
    "cluster::replication::a_new_topic_accepts_acks_all",
    "configs::",
    "transactions::only_committed_records",
    "wire::records::",
];

/// The black-box tests of `cargo xtask test`. Those of `crash` and `cluster::restart` kill loaded brokers, and audit
/// every acknowledged record.
pub(super) const BLACK_BOX_OF_TEST: &[&str] = &[
    "check::",
    "clients::librdkafka::",
    "cluster::incidents::",
    "cluster::majority::",
    "cluster::metadata::",
    "cluster::replication::",
    "cluster::restart::",
    "commands::first_steps::",
    "compaction::a_topic_of_updates",
    "configs::",
    "crash::",
    "faults::process::",
    "groups::consumer::",
    "machine::a_broker",
    "machine::an_idle_broker",
    "released::the_current_broker",
    "security::acls::",
    "security::defaults::",
    "security::sasl::",
    "start::",
    "transactions::",
    "undelete::",
    "wire::",
];

/// The other tests that `cargo xtask check` and `cargo xtask test` leave out, each behind the name of its program. Without
/// optimisation, the tests of each entry compute for several seconds.
pub(super) const HEAVY_UNIT_TESTS: &[&str] = &[
    "balancer::fleets::any_fleet_comes_to_rest_survives_no_less_and_moves_little",
    "balancer::leaders::after_a_restart_of_all_brokers_one_round_of_elections_follows_the_other",
    "balancer::pauses::",
    "balancer::ten_brokers_are_added_to_fifty_with_nearly_the_fewest_moves",
    "behaviour::moves::a_partition_has_one_owner_at_any_time_and_one_in_the_end",
    "behaviour::replay::",
    "brokers::workloads::",
    "chronik-bench::sweep::tests::agreement::a_stall_never_makes_a_run_the_best",
    "cluster::node::tests::crashes::acknowledged_changes_survive_crashes_and_producer_ids_stay_unique",
    "cluster::node::tests::group::a_node_recovers_from_a_crash_at_any_step_of_a_snapshot_install",
    "cluster::node::tests::group::a_node_that_was_gone_while_the_log_was_compacted_gets_a_snapshot",
    "cluster::quorum::tests::a_snapshot_for_a_lagging_member_causes_no_election",
    "cluster::quorum::tests::a_snapshot_whose_stream_breaks_is_sent_again",
    "cluster::raft_log::tests::a_power_loss_while_the_file_grows_is_survived",
    "cluster::raft_log::tests::durable_entries_survive_a_kill_or_power_loss_at_any_step",
    "config::security::tests::no_setting_repeats_a_secret_that_was_meant_for_another",
    "costs::",
    "metadata::controller::tests::every_leader_has_all_acknowledged_records",
    "metadata::controller::tests::fencing_moves_leaderships_first_if_one_command_cannot_hold_them",
    "metadata::controller::tests::with_unclean_elections_a_partition_has_a_leader_while_a_replica_lives",
    "metadata::image::acls::tests::the_indexes_equal_a_linear_scan",
    "replication::tests::cluster::nothing_acknowledged_is_lost_and_logs_never_differ",
    "shard::tests::deletion::pending_work_of_a_deleted_log_never_affects_a_new_topic_of_that_name",
    "shard::tests::drive::flood::",
    "shard::tests::drive::range::",
    "sim::run::tests::the_same_seed_gives_the_same_run",
    "sim::tests::bootstrap::",
    "sim::tests::busy_disks::followers_that_a_flood_outruns_stay_in_sync_where_the_minimum_needs_them",
    "sim::tests::drives::",
    "sim::tests::queues::",
    "sim::tests::replication::an_old_leader_truncates_its_tail_and_all_logs_match",
    "sim::tests::replication::logs_are_identical_after_leader_changes_under_load",
    "sim::tests::request_memory::a_log_takes_no_batches_after_a_stall_until_those_of_timed_out_requests_are_flushed",
    "sim::tests::request_memory::recompressed_batches_wait_for_their_memory_and_keep_their_order",
    "sim::tests::safety::a_successor_that_is_behind_gets_all_records_with_acks_1",
    "sim::tests::safety::elections_and_a_clean_stop_neither_lose_nor_repeat_a_record",
    "sim::tests::sick_brokers::",
    "sim::tests::tiering::",
    "storage::journal::tests::a_power_cut_among_entries_in_flight_loses_no_earlier_entry",
    "storage::log::tests::compaction::repair::a_tombstone_that_the_other_replica_has_removed_takes_its_value_with_it",
    "storage::log::tests::compaction::repair::a_value_comes_back_only_with_the_tombstone_that_this_log_has_removed",
    "storage::log::tests::compaction::the_newest_record_of_each_key_stays_where_it_was",
    "storage::log::tests::faults::a_tail_cut_at_any_byte_loses_only_what_is_cut",
    "storage::log::tests::model::acknowledged_records_survive_any_sequence_of_operations_and_crashes",
    "storage::log::tests::transactions::the_committed_view_of_each_replica_equals_a_plain_scan",
    "storage::log::times::",
];

pub(crate) fn has(list: &[&str], test: &str) -> bool {
    list.iter().any(|start| test.starts_with(start))
}

/// Fails if an entry of these lists matches none of the black-box tests. A renamed test must not drop out silently.
pub(super) fn check_black_box(tests: &[String]) -> Result<()> {
    for start in [BLACK_BOX_OF_CHECK, BLACK_BOX_OF_TEST].concat() {
        ensure!(tests.iter().any(|test| test.starts_with(start)), "{}: no test's name begins with {start}", file!());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_black_box_tests_of_check_are_among_those_of_test() {
        assert!(BLACK_BOX_OF_CHECK.iter().all(|start| has(BLACK_BOX_OF_TEST, start)));
    }

    #[test]
    fn an_entry_without_a_test_is_an_error() {
        let mut tests = Vec::from_iter([BLACK_BOX_OF_CHECK, BLACK_BOX_OF_TEST].concat().into_iter().map(str::to_owned));
        check_black_box(&tests).unwrap();
        tests.retain(|test| test != "crash::");
        assert!(check_black_box(&tests).unwrap_err().to_string().ends_with("begins with crash::"));
    }
}
