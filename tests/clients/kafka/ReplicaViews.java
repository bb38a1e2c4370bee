// The objects of a broker in which tests look at replicas and their logs, as far as requests can tell their state.

import java.io.File;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import kafka.cluster.Partition;
import kafka.server.KafkaBroker;
import kafka.server.ReplicaManager;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.DescribeLogDirsRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.requests.DescribeLogDirsRequest;
import org.apache.kafka.common.requests.DescribeLogDirsResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;
import org.apache.kafka.storage.internals.log.ProducerStateManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;

final class ReplicaViews {
    private ReplicaViews() {}

    static ReplicaManager replicaManager(Broker broker) {
        return new View<>(ReplicaManager.class)
            .with("metadataCache", () -> BrokerViews.metadataCache(broker))
            .with("logManager", () -> logManager(broker))
            .with("localLog", arguments -> log(broker, (TopicPartition) arguments[0]))
            .with("onlinePartition", arguments -> replica(broker, (TopicPartition) arguments[0])
                .filter(state -> broker.runs())
                .map(state -> partition(broker, state)))
            .build();
    }

    static Object logManager(Broker broker) {
        return new View<>(logManagerClass())
            .with("getLog", arguments -> log(broker, (TopicPartition) arguments[0]))
            .with("getLog$default$2", () -> false)
            .with("liveLogDirs", () -> broker.config.logDirs().stream().map(File::new).toList())
            .build();
    }

    /** The two releases have this class in different packages. */
    private static Class<?> logManagerClass() {
        try {
            return KafkaBroker.class.getMethod("logManager").getReturnType();
        } catch (NoSuchMethodException error) {
            throw new IllegalStateException(error);
        }
    }

    /** The state of the partition, if this broker has one of its replicas. */
    private static Optional<MetadataResponsePartition> replica(Broker broker, TopicPartition name) {
        return broker.partition(name.topic(), name.partition()).filter(it -> it.replicaNodes().contains(broker.id));
    }

    private static Partition partition(Broker broker, MetadataResponsePartition state) {
        Optional<Integer> leader = Optional.of(state.leaderId()).filter(id -> id >= 0);
        Optional<Integer> localLeader = leader.filter(id -> id == broker.id);
        return new View<>(Partition.class)
            .with("getLeaderEpoch", () -> state.leaderEpoch())
            .with("leaderReplicaIdOpt", () -> leader)
            .with("leaderIdIfLocal", () -> localLeader)
            .with("leaderLogIfLocal", () -> localLeader.map(id -> new View<>(UnifiedLog.class).build()))
            .build();
    }

    private static Optional<UnifiedLog> log(Broker broker, TopicPartition name) {
        return replica(broker, name).map(state -> new View<>(UnifiedLog.class)
            .with("dir", () -> directory(broker, name))
            .with("logStartOffset", () -> offset(broker, name, ListOffsetsRequest.EARLIEST_TIMESTAMP))
            .with("logEndOffset", () -> offset(broker, name, ListOffsetsRequest.LATEST_TIMESTAMP))
            .with("highWatermark", () -> offset(broker, name, ListOffsetsRequest.LATEST_TIMESTAMP))
            .with("producerStateManager", () ->
                new View<>(ProducerStateManager.class).with("activeProducers", () -> producers(broker, name)).build())
            .build());
    }

    private static Broker leader(Broker broker, TopicPartition name) {
        return broker.cluster.brokers.getOrDefault(replica(broker, name).orElseThrow().leaderId(), broker);
    }

    private static long offset(Broker broker, TopicPartition name, long timestamp) {
        var partition = new ListOffsetsPartition().setPartitionIndex(name.partition()).setTimestamp(timestamp);
        var topic = new ListOffsetsTopic().setName(name.topic()).setPartitions(List.of(partition));
        var request = ListOffsetsRequest.Builder.forConsumer(false, IsolationLevel.READ_UNCOMMITTED);
        var response = leader(broker, name).ask(request.setTargetTimes(List.of(topic)), ListOffsetsResponse.class);
        return response.topics().get(0).partitions().get(0).offset();
    }

    private static Map<Long, ProducerStateEntry> producers(Broker broker, TopicPartition name) {
        try (Admin admin = broker.admin()) {
            var state = admin.describeProducers(List.of(name)).partitionResult(name).toCompletionStage();
            return state.toCompletableFuture().join().activeProducers().stream().collect(Collectors.toMap(
                producer -> producer.producerId(),
                producer -> new View<>(ProducerStateEntry.class)
                    .with("producerId", () -> producer.producerId())
                    .with("producerEpoch", () -> (short) producer.producerEpoch())
                    .build()));
        }
    }

    /** Where Kafka would have the log. Tests look only at the parent, which is the data directory. */
    private static File directory(Broker broker, TopicPartition name) {
        var request = new DescribeLogDirsRequest.Builder(new DescribeLogDirsRequestData().setTopics(null));
        for (var directory : broker.ask(request, DescribeLogDirsResponse.class).data().results()) {
            boolean hasLog = directory.topics().stream()
                .filter(topic -> topic.name().equals(name.topic()))
                .flatMap(topic -> topic.partitions().stream())
                .anyMatch(partition -> partition.partitionIndex() == name.partition() && !partition.isFutureKey());
            if (hasLog) return new File(directory.logDir(), name.toString());
        }
        return new File("nowhere", name.toString());
    }
}
