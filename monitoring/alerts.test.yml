# promtool test rules alerts.test.yml
#
# In most cases, cluster "bad" has the trouble, and cluster "good" comes close to it. A case lists every alert that has
# fired up to its end, so it also proves that "good" stays quiet, and that one cause raises one alert.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: the job has another name
    interval: 1m
    input_series:
    promql_expr_test:
      - expr: &fired group by (alertname, cluster) (last_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ChronikNotScraped"}', value: 1}

  - name: all brokers are down
    interval: 1m
    input_series:
      - &scraped {series: 'up{job="chronik", cluster="idle", instance="1"}', values: 1x420}
      - {series: 'up{job="chronik", cluster="bad", instance="1"}', values: 0x10}
      - {series: 'up{job="chronik", cluster="bad", instance="2"}', values: 0x10}
      - {series: 'up{job="chronik", cluster="good", instance="1"}', values: 1 0 1x8}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ChronikClusterDown", cluster="bad"}', value: 1}

  - name: one broker is down for an hour
    interval: 1m
    input_series:
      - *scraped
      - {series: 'up{job="chronik", cluster="bad", instance="1"}', values: 1x60}
      - {series: 'up{job="chronik", cluster="bad", instance="2"}', values: 0x60}
      - {series: 'chronik_ready{job="chronik", cluster="bad", instance="1"}', values: 1x60}
      - {series: 'chronik_raft_active_controller{cluster="bad", instance="1"}', values: 1x60}
      - {series: 'chronik_brokers{cluster="bad", instance="1"}', values: 2x60}
      - {series: 'chronik_brokers_live{cluster="bad", instance="1"}', values: 1x60}
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="1"}', values: 9x60}
      - {series: 'chronik_balancer_stuck_replicas{cluster="bad", instance="1"}', values: 9x60}
      - {series: 'chronik_isr_shrinks_total{cluster="bad", instance="1"}', values: 0 9x59}
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="ChronikBrokerDown", cluster="bad"}', value: 1}
    alert_rule_test:
      - alertname: ChronikBrokerDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronik, cluster: bad, instance: "2"}
            exp_annotations: {summary: 2 does not answer, troubles: broker-down, runbook: "docs/operate/troubleshooting.md#chronikbrokerdown"}

  - name: three brokers reboot one after the other, each for four minutes, and catch up for eight
    interval: 1m
    input_series:
      - *scraped
      - {series: 'up{job="chronik", cluster="good", instance="1"}', values: 1 0x3 1x55}
      - {series: 'up{job="chronik", cluster="good", instance="2"}', values: 1x12 0x3 1x43}
      - {series: 'up{job="chronik", cluster="good", instance="3"}', values: 1x24 0x3 1x31}
      - {series: 'chronik_ready{job="chronik", cluster="good", instance="1"}', values: 1 stale _x3 0x7 1x47}
      - {series: 'chronik_ready{job="chronik", cluster="good", instance="2"}', values: 1x12 stale _x3 0x7 1x35}
      - {series: 'chronik_ready{job="chronik", cluster="good", instance="3"}', values: 1x24 stale _x3 0x7 1x23}
      - {series: 'chronik_process_start_time_seconds{cluster="good", instance="1"}', values: 0 stale _x3 300x55}
      - {series: 'chronik_process_start_time_seconds{cluster="good", instance="2"}', values: 0x12 stale _x3 1020x43}
      - {series: 'chronik_process_start_time_seconds{cluster="good", instance="3"}', values: 0x24 stale _x3 1740x31}
      - {series: 'chronik_raft_active_controller{cluster="good", instance="1"}', values: 0x12 1x47}
      - {series: 'chronik_brokers{cluster="good", instance="1"}', values: 3x60}
      - {series: 'chronik_brokers_live{cluster="good", instance="1"}', values: 3x12 2x3 3x7 2x3 3x31}
      - {series: 'chronik_raft_leader_id{cluster="good", instance="1"}', values: 2x12 -1 1x46}
      - {series: 'chronik_under_replicated_partitions{cluster="good", instance="1"}', values: 0 9x35 0x23}
      - {series: 'chronik_isr_shrinks_total{cluster="good", instance="1"}', values: 0 9x11 18x11 27x35}
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples: []

  - name: a broker crashes again and again
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_process_start_time_seconds{cluster="bad", instance="1"}', values: 0+60x20}
      - {series: 'chronik_process_start_time_seconds{cluster="good", instance="1"}', values: 0x3 240x3 480x12}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikBrokerRestarting", cluster="bad"}', value: 1}

  - name: no majority, and the metadata of the brokers is stale
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_raft_leader_id{cluster="bad", instance="1"}', values: -1x20}
      - {series: 'chronik_ready{job="chronik", cluster="bad", instance="1"}', values: 0x20}
      - {series: 'chronik_offline_partitions{cluster="bad", instance="1"}', values: 4x20}
      - {series: 'chronik_raft_active_controller{cluster="bad", instance="1"}', values: 0x20}
      - {series: 'chronik_raft_leader_id{cluster="good", instance="1"}', values: -1x20}
      - {series: 'chronik_raft_leader_id{cluster="good", instance="2"}', values: 0x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikNoController", cluster="bad"}', value: 1}

  - name: a broker does not catch up
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_ready{job="chronik", cluster="bad", instance="2"}', values: 0x20}
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="1"}', values: 9x20}
      - {series: 'chronik_ready{job="chronik", cluster="good", instance="1"}', values: 0x12 1x7}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikBrokerNotReady", cluster="bad"}', value: 1}

  - name: a broker runs, but is cut off
    interval: 1m
    input_series:
      - *scraped
      - {series: 'up{job="chronik", cluster="bad", instance="1"}', values: 1x20}
      - {series: 'up{job="chronik", cluster="bad", instance="2"}', values: 1x20}
      - {series: 'chronik_ready{job="chronik", cluster="bad", instance="1"}', values: 1x20}
      - {series: 'chronik_ready{job="chronik", cluster="bad", instance="2"}', values: 1x20}
      - {series: 'chronik_raft_active_controller{cluster="bad", instance="1"}', values: 1x20}
      - {series: 'chronik_brokers{cluster="bad", instance="1"}', values: 2x20}
      - {series: 'chronik_brokers_live{cluster="bad", instance="1"}', values: 1x20}
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="1"}', values: 9x20}
      - {series: 'up{job="chronik", cluster="good", instance="1"}', values: 1x20}
      - {series: 'chronik_raft_active_controller{cluster="good", instance="1"}', values: 0x20}
      - {series: 'chronik_brokers{cluster="good", instance="1"}', values: 2x20}
      - {series: 'chronik_brokers_live{cluster="good", instance="1"}', values: 1x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikBrokerFenced", cluster="bad"}', value: 1}

  - name: elections without restarts
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_raft_election_count{cluster="bad", instance="1"}', values: 0+1x20}
      - {series: 'chronik_raft_election_count{cluster="good", instance="1"}', values: 0x3 0+1x8 8x7}
      - {series: 'chronik_process_start_time_seconds{cluster="good", instance="1"}', values: 0x3 240x16}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikControllerUnstable", cluster="bad"}', value: 1}

  - name: a directory fails
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_log_dir_failed{cluster="bad", instance="1", dir="/a"}', values: 1x20}
      - {series: 'chronik_disk_trouble{cluster="bad", instance="1", shard="0"}', values: 1x20}
      - {series: 'chronik_logs_offline{cluster="bad", instance="1", shard="0"}', values: 3x20}
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="2"}', values: 3x20}
      - {series: 'chronik_log_dir_failed{cluster="good", instance="1", dir="/a"}', values: 0x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikDiskFailed", cluster="bad"}', value: 1}

  - name: a link delays writes; a short delay is no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_link_delays_writes{cluster="bad", instance="1", peer="3"}', values: 1x10}
      - {series: 'chronik_link_delays_writes{cluster="good", instance="1", peer="3"}', values: 1x3 0x6}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ChronikSlowLink", cluster="bad"}', value: 1}

  - name: a disk stalls
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_disk_trouble{cluster="bad", instance="1", shard="0"}', values: 1x5}
      - {series: 'chronik_disk_trouble{cluster="good", instance="1", shard="0"}', values: 0 1 0x3}
    promql_expr_test:
      - expr: *fired
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ChronikDiskUnusable", cluster="bad"}', value: 1}

  - name: a disk refuses producers
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_log_dir_refusing{cluster="bad", instance="1", dir="/a"}', values: 1x20}
      - {series: 'chronik_log_dir_refusing{cluster="good", instance="1", dir="/a"}', values: 0 1 0x18}
      - {series: 'chronik_log_dir_used_bytes{cluster="bad", instance="1", dir="/a"}', values: 90x20}
      - {series: 'chronik_log_dir_limit_bytes{cluster="bad", instance="1", dir="/a"}', values: 90x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikDiskRefusing", cluster="bad"}', value: 1}

  - name: a disk has its oldest segments deleted
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_log_dir_deleted_bytes_total{cluster="bad", instance="1", dir="/a"}', values: 0+5x20}
      - {series: 'chronik_log_dir_deleted_bytes_total{cluster="good", instance="1", dir="/a"}', values: 5x20}
      - {series: 'chronik_log_dir_used_bytes{cluster="bad", instance="1", dir="/a"}', values: 90x20}
      - {series: 'chronik_log_dir_limit_bytes{cluster="bad", instance="1", dir="/a"}', values: 90x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikDiskDeleting", cluster="bad"}', value: 1}

  - name: disks run out of space in three ways
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_log_dir_size_bytes{cluster="low", instance="1"}', values: 1000x30}
      - {series: 'chronik_log_dir_free_bytes{cluster="low", instance="1"}', values: 90x30}
      - {series: 'chronik_log_dir_used_bytes{cluster="near", instance="1"}', values: 460x30}
      - {series: 'chronik_log_dir_limit_bytes{cluster="near", instance="1"}', values: 500x30}
      - {series: 'chronik_log_dir_size_bytes{cluster="fast", instance="1"}', values: 1000x30}
      - {series: 'chronik_log_dir_free_bytes{cluster="fast", instance="1"}', values: 390-2x30}
      - {series: 'chronik_log_dir_size_bytes{cluster="good", instance="1"}', values: 1000x30}
      - {series: 'chronik_log_dir_free_bytes{cluster="good", instance="1"}', values: 390-1x30}
      - {series: 'chronik_log_dir_used_bytes{cluster="good", instance="1"}', values: 610+1x30}
      - {series: 'chronik_log_dir_limit_bytes{cluster="good", instance="1"}', values: 0x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikDiskFilling", cluster="low"}', value: 1}
          - {labels: '{alertname="ChronikDiskFilling", cluster="near"}', value: 1}
          - {labels: '{alertname="ChronikDiskFilling", cluster="fast"}', value: 1}

  - name: offsets are lost
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_unrepairable_offsets{cluster="bad", instance="1", shard="0"}', values: 10x40}
      - {series: 'chronik_logs_damaged{cluster="bad", instance="1", shard="0"}', values: 1x40}
      - {series: 'chronik_unrepairable_offsets{cluster="good", instance="1", shard="0"}', values: 0x40}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="ChronikOffsetsLost", cluster="bad"}', value: 1}

  - name: a repair waits
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_logs_damaged{cluster="bad", instance="1", shard="0"}', values: 1x40}
      - {series: 'chronik_logs_offline{cluster="bad", instance="1", shard="0"}', values: 1x40}
      - {series: 'chronik_logs_damaged{cluster="good", instance="1", shard="0"}', values: 1x20 0x19}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="ChronikDamageNotRepaired", cluster="bad"}', value: 1}

  - name: a disk damages segment after segment
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_damaged_segments_total{cluster="bad", instance="1"}', values: 0x14 1x14 2x14 3x15}
      - {series: 'chronik_damaged_segments_total{cluster="good", instance="1"}', values: 0x29 1x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="ChronikDamageRecurs", cluster="bad"}', value: 1}

  - name: a log fails
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_logs_offline{cluster="bad", instance="1", shard="0"}', values: 1x20}
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="2"}', values: 1x20}
      - {series: 'chronik_logs_offline{cluster="good", instance="1", shard="0"}', values: 1x2 0x17}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikLogsOffline", cluster="bad"}', value: 1}

  - name: partitions have no leader
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_offline_partitions{cluster="bad", instance="1"}', values: 2x5}
      - {series: 'chronik_raft_active_controller{cluster="bad", instance="1"}', values: 1x5}
      - {series: 'chronik_offline_partitions{cluster="good", instance="1"}', values: 0 2 0x3}
      - {series: 'chronik_raft_active_controller{cluster="good", instance="1"}', values: 1x5}
    promql_expr_test:
      - expr: *fired
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ChronikPartitionsOffline", cluster="bad"}', value: 1}

  - name: too few replicas are in sync
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_under_min_isr_partitions{cluster="bad", instance="1"}', values: 2x20}
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="1"}', values: 2x20}
      - {series: 'chronik_under_min_isr_partitions{cluster="good", instance="1"}', values: 0 2 0x18}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikUnderMinIsr", cluster="bad"}', value: 1}

  - name: a follower stays out of sync; restarts between two scrapes excuse that
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_under_replicated_partitions{cluster="bad", instance="1"}', values: 2x30}
      - {series: 'chronik_under_replicated_partitions{cluster="good", instance="1"}', values: 2x30}
      - {series: 'chronik_process_start_time_seconds{cluster="good", instance="1"}', values: 0x9 600x9 1200x10}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikUnderReplicated", cluster="bad"}', value: 1}

  - name: followers fall out of sync every few minutes
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_isr_shrinks_total{cluster="bad", instance="1"}', values: 0+1x60}
      - {series: 'chronik_isr_shrinks_total{cluster="good", instance="1"}', values: 0 50x59}
    promql_expr_test:
      - expr: *fired
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="ChronikIsrFlapping", cluster="bad"}', value: 1}

  - name: an unclean election
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_unclean_elections_total{cluster="bad", instance="1"}', values: 0x2 1x2}
      - {series: 'chronik_unclean_elections_total{cluster="good", instance="1"}', values: 1x2 0x2}
    promql_expr_test:
      - expr: *fired
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ChronikUncleanElection", cluster="bad"}', value: 1}

  - name: the other site falls behind
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_failover_loss_ms{cluster="bad", instance="1"}', values: 0+60000x20}
      - {series: 'chronik_failover_loss_ms{cluster="good", instance="1"}', values: 0+60000x8 100x11}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikFailoverLoss", cluster="bad"}', value: 1}

  - name: a move does not end
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_moving_partitions{cluster="bad", instance="1"}', values: 1x420}
      - {series: 'chronik_moving_partitions{cluster="good", instance="1"}', values: 4x300 0x119}
    promql_expr_test:
      - expr: *fired
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="ChronikMovesTakeLong", cluster="bad"}', value: 1}

  - name: a drain finds no room
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_balancer_stuck_replicas{cluster="bad", instance="1"}', values: 3x40}
      - {series: 'chronik_balancer_stuck_replicas{cluster="good", instance="1"}', values: 3x20 0x19}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="ChronikBalancerStuck", cluster="bad"}', value: 1}

  - name: one shard is busy all the time
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_shard_cpu_seconds_total{cluster="bad", instance="1", shard="0"}', values: 0+58x30}
      - {series: 'chronik_shard_cpu_seconds_total{cluster="good", instance="1", shard="0"}', values: 0+50x30}
      - {series: 'chronik_shard_cpu_seconds_total{cluster="good", instance="1", shard="1"}', values: 0+50x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikShardSaturated", cluster="bad"}', value: 1}

  - name: the slow disk of a follower delays producers
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_flush_turn_ms_bucket{cluster="bad", instance="2", le="100"}', values: 0+950x30}
      - {series: 'chronik_flush_turn_ms_bucket{cluster="bad", instance="2", le="+Inf"}', values: 0+1000x30}
      - {series: 'chronik_flush_turn_ms_bucket{cluster="bad", instance="2", le="2000"}', values: 0+1000x30}
      - {series: 'chronik_produce_ms_bucket{cluster="bad", instance="1", le="100"}', values: 0+950x30}
      - {series: 'chronik_produce_ms_bucket{cluster="bad", instance="1", le="+Inf"}', values: 0+1000x30}
      - {series: 'chronik_produce_ms_bucket{cluster="bad", instance="1", le="2000"}', values: 0+1000x30}
      - {series: 'chronik_flush_turn_ms_bucket{cluster="good", instance="1", le="100"}', values: 0+995x30}
      - {series: 'chronik_flush_turn_ms_bucket{cluster="good", instance="1", le="+Inf"}', values: 0+1000x30}
      - {series: 'chronik_flush_turn_ms_bucket{cluster="good", instance="1", le="2000"}', values: 0+1000x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikSlowFlushes", cluster="bad"}', value: 1}

  - name: producers wait for another reason
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_produce_ms_bucket{cluster="bad", instance="1", le="100"}', values: 0+950x30}
      - {series: 'chronik_produce_ms_bucket{cluster="bad", instance="1", le="+Inf"}', values: 0+1000x30}
      - {series: 'chronik_produce_ms_bucket{cluster="bad", instance="1", le="2000"}', values: 0+1000x30}
      - {series: 'chronik_produce_ms_bucket{cluster="good", instance="1", le="100"}', values: 0+995x30}
      - {series: 'chronik_produce_ms_bucket{cluster="good", instance="1", le="+Inf"}', values: 0+1000x30}
      - {series: 'chronik_produce_ms_bucket{cluster="good", instance="1", le="2000"}', values: 0+1000x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikSlowProduces", cluster="bad"}', value: 1}

  - name: budgets for groups count by shard, that for partitions by broker
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_memory_used_bytes{cluster="groups", instance="1", budget="groups", shard="0"}', values: 65x20}
      - {series: 'chronik_memory_limit_bytes{cluster="groups", instance="1", budget="groups", shard="0"}', values: 100x20}
      - {series: 'chronik_memory_used_bytes{cluster="queues", instance="1", budget="queues", shard="0"}', values: 72x20}
      - {series: 'chronik_memory_limit_bytes{cluster="queues", instance="1", budget="queues", shard="0"}', values: 100x20}
      - {series: 'chronik_memory_used_bytes{cluster="partitions", instance="1", budget="partitions", shard="0"}', values: 85x20}
      - {series: 'chronik_memory_limit_bytes{cluster="partitions", instance="1", budget="partitions", shard="0"}', values: 100x20}
      - {series: 'chronik_memory_used_bytes{cluster="good", instance="1", budget="partitions", shard="0"}', values: 95x20}
      - {series: 'chronik_memory_limit_bytes{cluster="good", instance="1", budget="partitions", shard="0"}', values: 100x20}
      - {series: 'chronik_memory_limit_bytes{cluster="good", instance="1", budget="partitions", shard="1"}', values: 100x20}
      - {series: 'chronik_memory_used_bytes{cluster="good", instance="1", budget="read_cache", shard="0"}', values: 100x20}
      - {series: 'chronik_memory_limit_bytes{cluster="good", instance="1", budget="read_cache", shard="0"}', values: 100x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikMemoryBudget", cluster="groups"}', value: 1}
          - {labels: '{alertname="ChronikMemoryBudget", cluster="partitions"}', value: 1}
          - {labels: '{alertname="ChronikMemoryBudget", cluster="queues"}', value: 1}

  - name: a transaction stays open beyond every timeout
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_transaction_oldest_seconds{cluster="bad", instance="1", shard="0"}', values: 0+60x20}
      - {series: 'chronik_transaction_oldest_seconds{cluster="bad", instance="1", shard="1"}', values: 0x20}
      - {series: 'chronik_transaction_oldest_seconds{cluster="good", instance="1", shard="0"}', values: 0x4 0+60x15}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikTransactionOpen", cluster="bad"}', value: 1}

  - name: a transaction hangs in a partition
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_late_transaction_partitions{cluster="bad", instance="1"}', values: 0x9 1x10}
      - {series: 'chronik_late_transaction_partitions{cluster="good", instance="1"}', values: 0x9 1 0x9}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikTransactionLate", cluster="bad"}', value: 1}

  - name: producers are forgotten
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_producers_forgotten_total{cluster="bad", instance="1"}', values: 0+7x5}
      - {series: 'chronik_producers_forgotten_total{cluster="good", instance="1"}', values: 7x5}
    promql_expr_test:
      - expr: *fired
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ChronikProducersForgotten", cluster="bad"}', value: 1}

  - name: connections are refused
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_connections_refused_total{cluster="bad", instance="1"}', values: 0+9x20}
      - {series: 'chronik_connections_accept_errors_total{cluster="bad", instance="1"}', values: 0x20}
      - {series: 'chronik_process_open_fds{cluster="bad", instance="1"}', values: 990x20}
      - {series: 'chronik_process_max_fds{cluster="bad", instance="1"}', values: 1000x20}
      - {series: 'chronik_connections_refused_total{cluster="good", instance="1"}', values: 0 9x19}
      - {series: 'chronik_connections_accept_errors_total{cluster="good", instance="1"}', values: 0x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikConnectionsRefused", cluster="bad"}', value: 1}

  - name: descriptors run short
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_process_open_fds{cluster="bad", instance="1"}', values: 850x20}
      - {series: 'chronik_process_max_fds{cluster="bad", instance="1"}', values: 1000x20}
      - {series: 'chronik_process_open_fds{cluster="good", instance="1"}', values: 750x20}
      - {series: 'chronik_process_max_fds{cluster="good", instance="1"}', values: 1000x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikFewDescriptors", cluster="bad"}', value: 1}

  - name: a certificate expires in an hour
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_certificate_expiry_seconds{cluster="bad", instance="1", store="peer"}', values: 3600x10}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ChronikCertificateExpired", cluster="bad"}', value: 1}

  - name: a certificate expires in 13 days; one with 15 days left is no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_certificate_expiry_seconds{cluster="bad", instance="1", store="peer"}', values: 1123200x10}
      - {series: 'chronik_certificate_expiry_seconds{cluster="good", instance="1", store="peer"}', values: 1296000x10}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ChronikCertificateExpiring", cluster="bad"}', value: 1}

  - name: changed files stay unusable; a key that follows its certificate is no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_reload_failed{cluster="bad", instance="1", store="peer"}', values: 1x10}
      - {series: 'chronik_reload_failed{cluster="good", instance="1", store="peer"}', values: 0 1 1 0x7}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ChronikReloadFailed", cluster="bad"}', value: 1}

  - name: many logins fail, spread over the brokers; a few are no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_logins_failed_total{cluster="bad", instance="1"}', values: 0+40x20}
      - {series: 'chronik_logins_failed_total{cluster="bad", instance="2"}', values: 0+40x20}
      - {series: 'chronik_logins_failed_total{cluster="good", instance="1"}', values: 0+30x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ChronikLoginsFailing", cluster="bad"}', value: 1}

  - name: a lag grows while the coordinator changes; a lag that shrinks or is small is no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_group_lag{cluster="bad", instance="1", group="g", topic="t"}', values: 2000+100x14 stale}
      - {series: 'chronik_group_lag{cluster="bad", instance="2", group="g", topic="t"}', values: _x15 3500+100x15}
      - {series: 'chronik_group_lag{cluster="good", instance="1", group="g", topic="t"}', values: 90000-100x30}
      - {series: 'chronik_group_lag{cluster="good", instance="1", group="h", topic="t"}', values: 0+10x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikGroupLagGrows", cluster="bad"}', value: 1}

  - name: a stalled partition is a trouble; a group that is idle or never commits is none
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_group_lag{cluster="good", instance="1", group="idle", topic="t"}', values: 2000+100x30}
      - {series: 'chronik_group_members{cluster="good", instance="1", group="idle"}', values: 0x30}
      - {series: 'chronik_group_commit_age_seconds{cluster="good", instance="1", group="idle"}', values: 900+60x30}
      - {series: 'chronik_group_lag{cluster="good", instance="1", group="never", topic="t"}', values: 2000+100x30}
      - {series: 'chronik_group_members{cluster="good", instance="1", group="never"}', values: 1x30}
      - {series: 'chronik_group_commit_age_seconds{cluster="good", instance="1", group="never"}', values: +Inf+0x30}
      - {series: 'chronik_group_lag{cluster="bad", instance="1", group="memberless", topic="t"}', values: 2000+100x30}
      - {series: 'chronik_group_members{cluster="bad", instance="1", group="memberless"}', values: 0x30}
      - {series: 'chronik_group_commit_age_seconds{cluster="bad", instance="1", group="memberless"}', values: 30x30}
      - {series: 'chronik_troubles{cluster="bad", instance="1", kind="group-stuck", severity="warning"}', values: 1x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ChronikGroupLagGrows", cluster="bad"}', value: 1}
          - {labels: '{alertname="ChronikTrouble", cluster="bad"}', value: 1}

  - name: share groups give up records, one of them before its first scrape; old counts are no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_share_records_given_up_total{cluster="good", instance="1"}', values: 5x80}
      - {series: 'chronik_group_records_given_up_total{cluster="good", instance="1", group="old", topic="t"}', values: 5x80}
      - {series: 'chronik_share_records_given_up_total{cluster="bad", instance="1"}', values: 5x70 7x9}
      - {series: 'chronik_group_records_given_up_total{cluster="bad", instance="1", group="old", topic="t"}', values: 5x80}
      - {series: 'chronik_group_records_given_up_total{cluster="bad", instance="1", group="known", topic="t"}', values: 0x70 1x9}
      - {series: 'chronik_group_records_given_up_total{cluster="bad", instance="1", group="new", topic="t"}', values: _x71 1x9}
    promql_expr_test:
      - expr: group by (alertname, cluster, group) (last_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="ChronikRecordsGivenUp", cluster="bad", group="known"}', value: 1}
          - {labels: '{alertname="ChronikRecordsGivenUp", cluster="bad", group="new"}', value: 1}

  - name: the store fails, which explains the backlog; a short outage is no trouble
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_troubles{cluster="bad", instance="1", kind="store-failing", severity="warning"}', values: 1x120}
      - {series: 'chronik_topic_remote_backlog_bytes{cluster="bad", instance="1", topic="t"}', values: 0+1000x120}
      - {series: 'chronik_troubles{cluster="good", instance="1", kind="store-unreadable", severity="warning"}', values: 1x7 0x113}
    promql_expr_test:
      - expr: *fired
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="ChronikStoreFailing", cluster="bad"}', value: 1}

  - name: a backlog grows while the leader changes; that of a newly tiered topic shrinks
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_topic_remote_backlog_bytes{cluster="bad", instance="1", topic="t"}', values: 0+1000x49 0x70}
      - {series: 'chronik_topic_remote_backlog_bytes{cluster="bad", instance="2", topic="t"}', values: 0x49 50000+1000x70}
      - {series: 'chronik_topic_remote_backlog_bytes{cluster="good", instance="1", topic="t"}', values: 0x9 900000-1000x110}
    promql_expr_test:
      - expr: *fired
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="ChronikUploadBacklogGrows", cluster="bad"}', value: 1}

  - name: a copier is dead while the leader changes, and another one only restarts
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_topic_import_silence_seconds{cluster="bad", instance="1", topic="t"}', values: 0+60x4 stale}
      - {series: 'chronik_topic_import_silence_seconds{cluster="bad", instance="2", topic="t"}', values: _x5 0+60x5}
      - {series: 'chronik_troubles{cluster="bad", instance="1", kind="copy-stalled", severity="warning"}', values: 1x10}
      - {series: 'chronik_topic_import_silence_seconds{cluster="good", instance="1", topic="t"}', values: 0+60x3 4x6}
      - {series: 'chronik_troubles{cluster="good", instance="1", kind="copy-running", severity="notice"}', values: 1x10}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ChronikCopyStalled", cluster="bad"}', value: 1}

  - name: an upgrade is left half done
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_build_info{cluster="bad", instance="1", version="1", commit="a"}', values: 1x365}
      - {series: 'chronik_build_info{cluster="bad", instance="2", version="1", commit="b"}', values: 1x365}
      - {series: 'chronik_build_info{cluster="good", instance="1", version="1", commit="b"}', values: 1x365}
      - {series: 'chronik_build_info{cluster="good", instance="2", version="1", commit="a"}', values: 1x60 stale}
    promql_expr_test:
      - expr: *fired
        eval_time: 365m
        exp_samples:
          - {labels: '{alertname="ChronikMixedBuilds", cluster="bad"}', value: 1}

  - name: a trouble without a rule of its own lasts while the controller changes
    interval: 1m
    input_series:
      - *scraped
      - {series: 'chronik_troubles{cluster="bad", instance="1", kind="new", severity="notice"}', values: 1x2 0x7}
      - {series: 'chronik_troubles{cluster="bad", instance="2", kind="new", severity="notice"}', values: 0x2 1x7}
      - {series: 'chronik_troubles{cluster="good", instance="1", kind="new", severity="notice"}', values: 1x2 0x7}
      - {series: 'chronik_troubles{cluster="good", instance="1", kind="disk-slow", severity="warning"}', values: 1x10}
    alert_rule_test:
      - alertname: ChronikTrouble
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: info, cluster: bad, kind: new}
            exp_annotations:
              summary: "The cluster has the trouble new: chronik health says what to do"
              description: "A trouble without an alert of its own has lasted 5 minutes. Look up the label `kind`, or run `chronik health`."
              runbook: docs/operate/troubleshooting.md#chroniktrouble
