// The objects of a broker and a controller in which tests look up metadata. Metadata requests give the answers.

import java.util.Collection;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.network.SocketServer;
import kafka.server.KafkaApis;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.server.BrokerLifecycleManager;

final class BrokerViews {
    private BrokerViews() {}

    static SocketServer socketServer(Broker broker) {
        return new View<>(SocketServer.class)
            .with("boundPort", arguments -> broker.port(arguments[0]))
            .with("config", () -> broker.config)
            .build();
    }

    /** The start of a broker returns only when the cluster lists it. */
    static BrokerLifecycleManager lifecycleManager() {
        return new View<>(BrokerLifecycleManager.class)
            .with("initialUnfenceFuture", () -> CompletableFuture.completedFuture(null))
            .build();
    }

    static KafkaApis apis(Broker broker) {
        return new View<>(KafkaApis.class)
            .with("brokerId", () -> broker.id)
            .with("clusterId", () -> broker.metadata().clusterId())
            .with("isConsumerGroupProtocolEnabled", () -> true)
            .with("metadataCache", () -> metadataCache(broker))
            .with("authorizerPlugin", () -> AuthorizerView.of(() -> broker))
            .build();
    }

    static KRaftMetadataCache metadataCache(Broker broker) {
        Cluster cluster = broker.cluster;
        return new View<>(KRaftMetadataCache.class)
            .with("hasAliveBroker", arguments -> isAlive(broker, (int) arguments[0]))
            .with("getAliveBrokerNodes", arguments ->
                broker.metadata().brokers().stream().map(alive -> cluster.node(alive.nodeId(), arguments[0])).toList())
            .with("numPartitions", arguments -> broker.topic(arguments[0]).map(topic -> topic.partitions().size()))
            .with("getTopicId", arguments ->
                broker.topic(arguments[0]).map(topic -> topic.topicId()).orElse(Uuid.ZERO_UUID))
            .with("contains", arguments -> arguments[0] instanceof TopicPartition name
                ? broker.partition(name.topic(), name.partition()).isPresent()
                : broker.topic(arguments[0]).isPresent())
            .with("getLeaderAndIsr", arguments ->
                broker.partition(arguments[0], arguments[1]).map(BrokerViews::leaderAndIsr))
            .with("getPartitionLeaderEndpoint", arguments ->
                broker.partition(arguments[0], arguments[1]).map(state -> cluster.node(state.leaderId(), arguments[2])))
            .with("getPartitionReplicaEndpoints", arguments -> {
                TopicPartition name = (TopicPartition) arguments[0];
                return broker.partition(name.topic(), name.partition()).orElseThrow().replicaNodes().stream()
                    .filter(id -> isAlive(broker, id))
                    .collect(Collectors.toMap(id -> id, id -> cluster.node(id, arguments[1])));
            })
            .build();
    }

    private static boolean isAlive(Broker asked, int id) {
        return asked.metadata().brokers().find(id) != null;
    }

    private static LeaderAndIsr leaderAndIsr(MetadataResponsePartition state) {
        return new LeaderAndIsr(
            state.leaderId(), state.leaderEpoch(), state.isrNodes(), LeaderRecoveryState.RECOVERED, 0);
    }

    static Controller controller(Cluster cluster) {
        return new View<>(Controller.class)
            .with("isActive", () -> true)
            .with("waitForReadyBrokers", () -> CompletableFuture.completedFuture(null))
            .with("findAllTopicIds", () -> CompletableFuture.completedFuture(topicIds(cluster)))
            .with("findTopicIds", arguments -> {
                Map<String, Uuid> ids = topicIds(cluster);
                return CompletableFuture.completedFuture(((Collection<?>) arguments[1]).stream()
                    .collect(Collectors.toMap(name -> name, name -> ResultOrError.of(ids.get(name)))));
            })
            .build();
    }

    private static Map<String, Uuid> topicIds(Cluster cluster) {
        var topics = cluster.any().metadata().topics();
        return topics.stream().collect(Collectors.toMap(topic -> topic.name(), topic -> topic.topicId()));
    }
}
