# The functions of mirror-maker.md. KAFKA and CHRONIK are the bootstrap servers of the two clusters.

# Prints MirrorMaker's settings for both directions.
settings() {
  cat <<EOF
clusters = kafka, chronik
kafka.bootstrap.servers = $KAFKA
chronik.bootstrap.servers = $CHRONIK
tasks.max = 4

# Topics keep their names. Never enable both directions at once: records would circle for ever.
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
topics.exclude = .*[.]internal, __.*
kafka.consumer.isolation.level = read_committed
sync.group.offsets.enabled = true
sync.topic.acls.enabled = false
emit.heartbeats.enabled = false

# Topic configs that only one side accepts, or that would change the records' timestamps.
config.properties.exclude = .*[.]throttled[.]replicas, remote[.].*, replica.placement, message.format.version, \
  message.downconversion.enable, message.timestamp.difference.max.ms, message.timestamp.type

# -1 is each cluster's default.replication.factor.
replication.factor = -1
checkpoints.topic.replication.factor = -1
heartbeats.topic.replication.factor = -1
offset-syncs.topic.replication.factor = -1
config.storage.replication.factor = -1
offset.storage.replication.factor = -1
status.storage.replication.factor = -1

# The defaults are 1 to 10 minutes.
refresh.topics.interval.seconds = 10
refresh.groups.interval.seconds = 10
sync.topic.configs.interval.seconds = 10
emit.checkpoints.interval.seconds = 5
sync.group.offsets.interval.seconds = 5
kafka.offset.flush.interval.ms = 5000
chronik.offset.flush.interval.ms = 5000
EOF
}

# Prints the last offset of each partition, in MirrorMaker's format.
ends() {    # NAME SERVERS
  kafka-get-offsets.sh --bootstrap-server "$2" | awk -F: -v name="$1" '$3 > 0 && $1 !~ /^__|[.]internal$/ {
    printf "[\"MirrorSourceConnector\",{\"cluster\":\"%s\",\"partition\":%d,\"topic\":\"%s\"}]|{\"offset\":%.0f}\n", name, $2, $1, $3 - 1 }'
}

# Prints the partitions that MirrorMaker has not finished copying.
behind() {  # SOURCE-NAME SOURCE-SERVERS TARGET-SERVERS
  ends "$1" "$2" | sort > ends.txt
  kcat -b "$3" -C -e -q -t "mm2-offsets.$1.internal" -f '%k|%s\n' | sort | comm -23 ends.txt -
}
