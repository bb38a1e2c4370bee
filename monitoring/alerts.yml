# Alert rules for Chronik. docs/operate/monitoring.md explains the set-up.
# Each rule names its "troubles" of `chronik health`, or has a "description" with a remedy. The table in
# docs/operate/troubleshooting.md is written from them.
#
# The rules expect all brokers in the job "chronik", and tell clusters apart by the label "cluster".
# critical: clients fail or records are lost. warning: act within hours. info: look at it some day.
#
# A rule with "unless ... ALERTS" stays quiet while another alert, pending or firing, explains its symptom. Prometheus
# evaluates a group from top to bottom, so all rules are in one group, and causes come before symptoms.
groups:
  - name: chronik
    rules:
      - alert: ChronikNotScraped
        expr: absent(up{job="chronik"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus has no target in the job chronik, so it cannot notice that a broker is down"
          description: "Prometheus has no job `chronik`. Correct the job's name or its targets."
          runbook: docs/operate/troubleshooting.md#chroniknotscraped

      - alert: ChronikClusterDown
        expr: max by (cluster) (up{job="chronik"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No broker of the cluster answers"
          description: "Prometheus reaches no broker. If `chronik health` gets an answer, check `admin-bind-addr` and the firewall. Otherwise start the brokers."
          runbook: docs/operate/troubleshooting.md#chronikclusterdown

      # Five minutes leave time for a reboot.
      - alert: ChronikBrokerDown
        expr: up{job="chronik"} == 0 unless on (cluster) ALERTS{alertname="ChronikClusterDown"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          troubles: broker-down
          runbook: docs/operate/troubleshooting.md#chronikbrokerdown

      # An upgrade may restart each broker twice.
      - alert: ChronikBrokerRestarting
        expr: changes(chronik_process_start_time_seconds[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 15 minutes"
          description: "A broker keeps exiting. Look for `FATAL` in its log, and for a lack of memory in `journalctl -k`."
          runbook: docs/operate/troubleshooting.md#chronikbrokerrestarting

      - alert: ChronikNoController
        expr: max by (cluster) (chronik_raft_leader_id) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No broker reaches a majority of the voters: leaders and topics cannot change"
          troubles: no-controller
          runbook: docs/operate/troubleshooting.md#chroniknocontroller

      - alert: ChronikBrokerNotReady
        expr: chronik_ready == 0 unless on (cluster) ALERTS{alertname="ChronikNoController"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still starting or catching up"
          troubles: broker-catching-up
          runbook: docs/operate/troubleshooting.md#chronikbrokernotready

      # Only the controller's view of the cluster is current. Brokers that are down or starting have their own alerts.
      - alert: ChronikBrokerFenced
        expr: |
          max by (cluster) (chronik_brokers - chronik_brokers_live and chronik_raft_active_controller == 1)
          - sum by (cluster) (1 - (chronik_ready or up{job="chronik"})) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Brokers that are cut off from the controller, or down and not scraped: {{ $value }}"
          troubles: broker-down
          runbook: docs/operate/troubleshooting.md#chronikbrokerfenced

      - alert: ChronikControllerUnstable
        expr: |
          max by (cluster) (increase(chronik_raft_election_count[15m])) > 5
          unless on (cluster) changes(chronik_process_start_time_seconds[20m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The controller changes again and again, although no broker has restarted"
          description: "The voters miss each other's heartbeats. Look for packet loss, a slow disk under `data-dir`, and busy processors."
          runbook: docs/operate/troubleshooting.md#chronikcontrollerunstable

      - alert: ChronikDiskFailed
        expr: chronik_log_dir_failed == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} of {{ $labels.instance }} has failed, and its replicas are offline"
          troubles: disk-failed
          runbook: docs/operate/troubleshooting.md#chronikdiskfailed

      - alert: ChronikDiskUnusable
        expr: |
          max by (cluster, instance) (chronik_disk_trouble) == 1
          unless on (cluster, instance) ALERTS{alertname="ChronikDiskFailed"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} stalls, is full or cannot be read"
          troubles: disk-unusable
          runbook: docs/operate/troubleshooting.md#chronikdiskunusable

      - alert: ChronikDiskRefusing
        expr: chronik_log_dir_refusing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} of {{ $labels.instance }} is at its limit, and its partitions refuse producers"
          troubles: disk-refusing
          runbook: docs/operate/troubleshooting.md#chronikdiskrefusing

      - alert: ChronikDiskDeleting
        expr: increase(chronik_log_dir_deleted_bytes_total[6h]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.dir }} of {{ $labels.instance }} is at its limit, and records are deleted before their retention ends"
          description: "The policy `delete-oldest` has deleted records. Add space, or remove this rule if you rely on that policy."
          runbook: docs/operate/troubleshooting.md#chronikdiskdeleting

      # Less than 10 % is free, or the limit is near, or the last hour's trend fills the disk within four hours.
      - alert: ChronikDiskFilling
        expr: |
          (
            chronik_log_dir_free_bytes < 0.1 * chronik_log_dir_size_bytes
            or chronik_log_dir_used_bytes > 0.9 * (chronik_log_dir_limit_bytes > 0)
            or chronik_log_dir_free_bytes < 0.4 * chronik_log_dir_size_bytes
              and predict_linear(chronik_log_dir_free_bytes[1h], 4 * 3600) < 0
          )
          unless on (cluster, instance, dir) ALERTS{alertname=~"ChronikDisk(Failed|Refusing|Deleting)"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} of {{ $labels.instance }} is running out of space"
          troubles: disk-filling
          runbook: docs/operate/troubleshooting.md#chronikdiskfilling

      - alert: ChronikOffsetsLost
        expr: max by (cluster) (chronik_unrepairable_offsets) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No replica has an intact copy of some records, and consumers stop before them"
          troubles: lost-offsets
          runbook: docs/operate/troubleshooting.md#chronikoffsetslost

      - alert: ChronikDamageNotRepaired
        expr: |
          sum by (cluster, instance) (chronik_logs_damaged) > 0
          unless on (cluster) ALERTS{alertname="ChronikOffsetsLost"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Damaged logs on {{ $labels.instance }} that wait for a repair: {{ $value }}"
          troubles: logs-damaged
          runbook: docs/operate/troubleshooting.md#chronikdamagenotrepaired

      - alert: ChronikDamageRecurs
        expr: increase(chronik_damaged_segments_total[1d]) > 2.5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found several damaged segments within a day"
          description: "A broker keeps repairing segments, so its disk or memory is failing. Check `smartctl -a` and `dmesg`."
          runbook: docs/operate/troubleshooting.md#chronikdamagerecurs

      - alert: ChronikLogsOffline
        expr: |
          sum by (cluster, instance) (chronik_logs_offline) > 0
          unless on (cluster, instance) (ALERTS{alertname=~"ChronikDisk(Failed|Unusable)"} or chronik_logs_damaged > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Logs on {{ $labels.instance }} that have failed: {{ $value }}"
          troubles: logs-failed
          runbook: docs/operate/troubleshooting.md#chroniklogsoffline

      - alert: ChronikPartitionsOffline
        expr: max by (cluster) (chronik_offline_partitions and chronik_raft_active_controller == 1) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Partitions without a leader: {{ $value }}"
          troubles: no-leader
          runbook: docs/operate/troubleshooting.md#chronikpartitionsoffline

      - alert: ChronikUnderMinIsr
        expr: sum by (cluster) (chronik_under_min_isr_partitions) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Partitions that refuse writes with acks=-1: {{ $value }}"
          troubles: under-min-isr
          runbook: docs/operate/troubleshooting.md#chronikunderminisr

      - alert: ChronikUnderReplicated
        expr: |
          sum by (cluster) (chronik_under_replicated_partitions) > 0
          unless on (cluster) changes(chronik_process_start_time_seconds[5m]) > 0
          unless on (cluster) ALERTS{alertname=~"Chronik(Broker.*|Disk(Failed|Unusable|Refusing)|LogsOffline|UnderMinIsr)"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Partitions with a replica that is not in sync, although all brokers run: {{ $value }}"
          troubles: under-replicated
          runbook: docs/operate/troubleshooting.md#chronikunderreplicated

      # One failure shrinks many ISRs at once, so this counts the occasions and not the replicas.
      - alert: ChronikIsrFlapping
        expr: |
          sum by (cluster) (changes(chronik_isr_shrinks_total[30m])) > 5
          unless on (cluster) changes(chronik_process_start_time_seconds[35m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Replicas fall out of sync again and again, although no broker has restarted"
          description: "Followers keep falling out of sync. Check their disks and networks, and raise `replica.lag.slow.ms` if you have set it."
          runbook: docs/operate/troubleshooting.md#chronikisrflapping

      - alert: ChronikUncleanElection
        expr: sum by (cluster) (increase(chronik_unclean_elections_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A replica that was not in sync has become a leader: acknowledged records may be lost"
          description: "A new leader may lack acknowledged records. Tell the topic's owners, who may have to produce them again."
          runbook: docs/operate/troubleshooting.md#chronikuncleanelection

      - alert: ChronikFailoverLoss
        expr: max by (cluster) (chronik_failover_loss_ms) / 1000 > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A failover to the other site would lose the records of {{ $value | humanizeDuration }}"
          troubles: site-behind
          runbook: docs/operate/troubleshooting.md#chronikfailoverloss

      - alert: ChronikStoreFailing
        expr: sum by (cluster) (chronik_troubles{kind=~"store-failing|store-unreadable"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to the remote store fail: disks fill up, and consumers of old records wait"
          troubles: store-unreadable store-failing
          runbook: docs/operate/troubleshooting.md#chronikstorefailing

      # Each closed segment raises the backlog for a while, so the rule compares its lowest points.
      - alert: ChronikUploadBacklogGrows
        expr: |
          min_over_time(sum by (cluster, topic) (chronik_topic_remote_backlog_bytes)[30m:1m])
            > min_over_time(sum by (cluster, topic) (chronik_topic_remote_backlog_bytes)[30m:1m] offset 30m)
          unless on (cluster) ALERTS{alertname="ChronikStoreFailing"}
        for: 45m
        labels: {severity: warning}
        annotations:
          summary: "Uploads of topic {{ $labels.topic }} do not keep up with its producers"
          troubles: store-behind
          runbook: docs/operate/troubleshooting.md#chronikuploadbackloggrows

      - alert: ChronikMovesTakeLong
        expr: max by (cluster) (chronik_moving_partitions) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "Replicas have been moving for six hours"
          description: "Replicas have been moving for six hours. `chronik partition moves` shows their throttle, and what they wait for."
          runbook: docs/operate/troubleshooting.md#chronikmovestakelong

      - alert: ChronikBalancerStuck
        expr: |
          max by (cluster) (chronik_balancer_stuck_replicas) > 0
          unless on (cluster) ALERTS{alertname=~"ChronikBroker(Down|Fenced)"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Replicas that the balancer cannot move to where they belong: {{ $value }}"
          troubles: replicas-stuck
          runbook: docs/operate/troubleshooting.md#chronikbalancerstuck

      - alert: ChronikShardSaturated
        expr: rate(chronik_shard_cpu_seconds_total[5m]) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its processor"
          troubles: shard-saturated
          runbook: docs/operate/troubleshooting.md#chronikshardsaturated

      - alert: ChronikSlowLink
        expr: chronik_link_delays_writes == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The link from {{ $labels.instance }} to broker {{ $labels.peer }} delays writes"
          troubles: network-slow
          runbook: docs/operate/troubleshooting.md#chronikslowlink

      - alert: ChronikSlowFlushes
        expr: histogram_quantile(0.99, rate(chronik_flush_turn_ms_bucket[5m])) / 1000 > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One flush in a hundred on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more"
          troubles: disk-slow
          runbook: docs/operate/troubleshooting.md#chronikslowflushes

      # A produce request waits for the disks and shards of all replicas, so a cause on any broker explains it.
      - alert: ChronikSlowProduces
        expr: |
          histogram_quantile(0.99, rate(chronik_produce_ms_bucket[5m])) / 1000 > 0.5
          unless on (cluster) ALERTS{alertname=~"Chronik(SlowFlushes|ShardSaturated|DiskUnusable)"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One produce request in a hundred on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more"
          description: "Producers wait, although no disk is slow and no shard is busy. See docs/operate/troubleshooting.md#producing-is-slow."
          runbook: docs/operate/troubleshooting.md#chronikslowproduces

      # A shard refuses new groups from 75 % of its own budgets on. The budget for partitions applies to the whole broker.
      - alert: ChronikMemoryBudget
        expr: |
          max by (cluster, instance, budget)
            (chronik_memory_used_bytes{budget=~"groups|group_members|transactions"} / (chronik_memory_limit_bytes > 0)) > 0.6
          or max by (cluster, instance, budget)
            (chronik_memory_used_bytes{budget="queues"} / (chronik_memory_limit_bytes > 0)) > 0.7
          or sum by (cluster, instance, budget) (chronik_memory_used_bytes{budget="partitions"})
            / sum by (cluster, instance, budget) (chronik_memory_limit_bytes) > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory budget for {{ $labels.budget }}"
          troubles: memory-budget
          runbook: docs/operate/troubleshooting.md#chronikmemorybudget

      # Longer than the default of transaction.max.timeout.ms. Raise both together.
      - alert: ChronikTransactionOpen
        expr: max by (cluster, instance) (chronik_transaction_oldest_seconds) > 900
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} coordinates a transaction that has been open for {{ $value | humanizeDuration }}"
          troubles: transaction-open
          runbook: docs/operate/troubleshooting.md#chroniktransactionopen

      - alert: ChronikTransactionLate
        expr: chronik_late_transaction_partitions > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leads {{ $value }} partitions in which a transaction stops read_committed consumers"
          troubles: transaction-open
          runbook: docs/operate/troubleshooting.md#chroniktransactionlate

      - alert: ChronikProducersForgotten
        expr: increase(chronik_producers_forgotten_total[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} forgets idempotent producers early: a batch that they retry is stored twice"
          description: "A shard has no memory for more idempotent producers. Look for an application that creates a producer for each record."
          runbook: docs/operate/troubleshooting.md#chronikproducersforgotten

      - alert: ChronikConnectionsRefused
        expr: rate(chronik_connections_refused_total[2m]) + rate(chronik_connections_accept_errors_total[2m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses connections of clients"
          troubles: connections-refused
          runbook: docs/operate/troubleshooting.md#chronikconnectionsrefused

      - alert: ChronikFewDescriptors
        expr: |
          chronik_process_open_fds / chronik_process_max_fds > 0.8
          unless on (cluster, instance) ALERTS{alertname="ChronikConnectionsRefused"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "A broker will soon refuse connections. Raise `LimitNOFILE` with `systemctl edit chronik`, and restart it."
          runbook: docs/operate/troubleshooting.md#chronikfewdescriptors

      - alert: ChronikCertificateExpired
        expr: chronik_certificate_expiry_seconds - time() < 86400
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.store }} on {{ $labels.instance }} has expired, or does within a day"
          troubles: certificate-expired
          runbook: docs/operate/troubleshooting.md#chronikcertificateexpired

      - alert: ChronikCertificateExpiring
        expr: |
          chronik_certificate_expiry_seconds - time() < 14 * 86400
          unless on (cluster, instance, store) ALERTS{alertname="ChronikCertificateExpired"}
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.store }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          troubles: certificate-expiring
          runbook: docs/operate/troubleshooting.md#chronikcertificateexpiring

      # A certificate and its key may be replaced a moment apart.
      - alert: ChronikReloadFailed
        expr: chronik_reload_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the changed files of {{ $labels.store }}, and would not start with them"
          troubles: reload-failed
          runbook: docs/operate/troubleshooting.md#chronikreloadfailed

      - alert: ChronikLoginsFailing
        expr: |
          sum by (cluster) (rate(chronik_logins_failed_total[5m])) > 1
            or sum by (cluster) (rate(chronik_admin_logins_failed_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins fail each second"
          description: "The brokers log the addresses and the reasons of the failed logins. Usually an application retries with an old password."
          runbook: docs/operate/troubleshooting.md#chronikloginsfailing

      # The series of a group moves with its coordinator, so the broker's labels are dropped before the comparison.
      # The ranges bridge an election. A group is left out if it is idle, or never commits. One that commits without
      # members, as Flink's does, is not idle.
      - alert: ChronikGroupLagGrows
        expr: |
          max by (cluster, group, topic) (last_over_time(chronik_group_lag[2m])) > 1000
          > max by (cluster, group, topic) (last_over_time(chronik_group_lag[2m] offset 10m))
          unless on (cluster, group) (chronik_group_members == 0 unless chronik_group_commit_age_seconds < 600)
          unless on (cluster, group) chronik_group_commit_age_seconds == +Inf
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanize }} records behind in {{ $labels.topic }}, and falls further behind"
          description: "A group falls further and further behind. See docs/operate/topics.md#lag."
          runbook: docs/operate/troubleshooting.md#chronikgrouplaggrows

      # A group's series may begin above 0, which increase() misses. The broker's total tells that from a gap in the scrapes.
      - alert: ChronikRecordsGivenUp
        expr: |
          group by (cluster, group, topic) (
            (
              increase(chronik_group_records_given_up_total[1h]) > 0
              or (chronik_group_records_given_up_total > 0 unless chronik_group_records_given_up_total offset 1h)
            )
            and on (cluster, instance) increase(chronik_share_records_given_up_total[1h]) > 0
          )
        labels: {severity: warning}
        annotations:
          summary: "Share group {{ $labels.group }} has given up records of {{ $labels.topic }} within the last hour"
          description: "No member of a share group has accepted some records within their delivery limit. The leader logs their offsets. See docs/operate/topics.md#share-groups-as-queues."
          runbook: docs/operate/troubleshooting.md#chronikrecordsgivenup

      # A new leader counts the silence from 0. The range keeps the alert up meanwhile.
      - alert: ChronikCopyStalled
        expr: count by (cluster) (max by (cluster, topic) (max_over_time(chronik_topic_import_silence_seconds[3m])) > 60)
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "No copier works on {{ $value }} of the topics that are being taken over from Kafka"
          troubles: copy-stalled
          runbook: docs/operate/troubleshooting.md#chronikcopystalled

      - alert: ChronikMixedBuilds
        expr: count by (cluster) (count by (cluster, version, commit) (chronik_build_info)) > 1
        for: 6h
        labels: {severity: info}
        annotations:
          summary: "The brokers have run {{ $value }} different builds for six hours"
          troubles: mixed-builds
          runbook: docs/operate/troubleshooting.md#chronikmixedbuilds

      # Every other trouble of the status page and of `chronik health`, also those that a later build adds.
      # The kinds that are left out have a rule above, or are no cause for alarm.
      - alert: ChronikTrouble
        expr: |
          sum by (cluster, kind, severity) (chronik_troubles{
            kind!~"no-controller|broker-down|broker-silent|broker-catching-up|mixed-builds",
            kind!~"broker-held|broker-demoted|network-slow|site-unused|balancer-paused",
            kind!~"no-leader|under-min-isr|under-replicated|min-isr-high|single-replicas|replicas-stuck|site-behind",
            kind!~"lost-offsets|logs-damaged|logs-failed",
            kind!~"disk-failed|disk-unusable|disk-refusing|disk-filling|disk-slow",
            kind!~"store-unreadable|store-failing|store-behind",
            kind!~"connections-refused|shard-saturated|without-io-uring|memory-budget|transaction-open",
            kind!~"copy-running|copy-stalled",
            kind!~"certificate-expired|certificate-expiring|reload-failed"
          }) > 0
        for: 5m
        labels: {severity: '{{ if eq $labels.severity "notice" }}info{{ else }}{{ $labels.severity }}{{ end }}'}
        annotations:
          summary: "The cluster has the trouble {{ $labels.kind }}: chronik health says what to do"
          description: "A trouble without an alert of its own has lasted 5 minutes. Look up the label `kind`, or run `chronik health`."
          runbook: docs/operate/troubleshooting.md#chroniktrouble
