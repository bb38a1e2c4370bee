// The brokers of one test cluster, and the waits that concern all of them.
//
// The tests stop any broker and count on a controller that stays. Chronik has no separate controllers. So the
// first broker creates the cluster alone, and the votes move to a broker that stays before a stop costs the majority.

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.TimeUnit;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.message.FindCoordinatorRequestData;
import org.apache.kafka.common.requests.DescribeQuorumRequest;
import org.apache.kafka.common.requests.DescribeQuorumResponse;
import org.apache.kafka.common.requests.FindCoordinatorRequest;
import org.apache.kafka.common.requests.FindCoordinatorResponse;
import org.apache.kafka.common.utils.Utils;

final class Cluster {
    private static final Map<String, Cluster> BY_ID = new ConcurrentHashMap<>();

    final Map<Integer, Broker> brokers = new ConcurrentSkipListMap<>();
    final Path folder;
    /** The test that has started this cluster. */
    final String test = Worker.test;
    volatile Map<String, Object> controllerSettings = Map.of();
    /** The broker that has the vote, or had it last. */
    volatile Broker voter;
    volatile boolean hasEnded;
    private volatile Object controller;

    private Cluster() {
        try {
            folder = Files.createTempDirectory("cluster-");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** The cluster of a BrokerServer or a ControllerServer. */
    static Cluster of(Object server) {
        return BY_ID.computeIfAbsent(id(server), unused -> new Cluster());
    }

    private static String id(Object server) {
        if (server instanceof BrokerServer broker) return broker.sharedServer().clusterId();
        return ((ControllerServer) server).sharedServer().clusterId();
    }

    /** Stands for the start of a controller. */
    static void open(Object server) {
        if (of(server).hasEnded) {
            if (of(server).controller == server) throw new NotAvailable("separate controllers", "to restart one");
            // Some tests give all their clusters the same id.
            BY_ID.remove(id(server));
        }
        ControllerServer controller = (ControllerServer) server;
        of(server).controller = controller;
        of(server).controllerSettings = controller.config().originals();
        controller.socketServerFirstBoundPortFuture().complete(0);
    }

    static boolean isAnyRunning() {
        return BY_ID.values().stream().anyMatch(cluster -> !cluster.running().isEmpty());
    }

    /** Ends the clusters that a test has left running. */
    static void endAll() {
        BY_ID.values().forEach(Cluster::end);
        BY_ID.clear();
    }

    synchronized void end() {
        if (hasEnded) return;
        hasEnded = true;
        brokers.values().forEach(Broker::end);
        try {
            Utils.delete(folder.toFile());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    List<Broker> running() {
        return brokers.values().stream().filter(Broker::runs).toList();
    }

    Broker any() {
        return running().stream().findFirst()
            .orElseThrow(() -> new NotAvailable("separate controllers", "a controller while no broker runs"));
    }

    Node node(int id, Object listener) {
        return id < 0 ? Node.noNode() : new Node(id, "localhost", brokers.get(id).port(listener));
    }

    /** If the brokers that stay are no majority of the voters, one of them becomes the only voter. */
    synchronized void passVote(Broker leaving) throws Exception {
        List<Broker> staying = running().stream().filter(broker -> broker != leaving).toList();
        if (staying.isEmpty()) return;
        List<Broker> voters = new ArrayList<>();
        await("the list of voters", () -> voters.addAll(votersKnownTo(leaving)));
        if (staying.stream().filter(voters::contains).count() * 2 > voters.size()) {
            voter = staying.stream().filter(voters::contains).findFirst().orElseThrow();
            return;
        }
        voter = staying.get(staying.size() - 1);
        await("a new voter", () -> voter.command("broker", "add-voter", "" + voter.id));
        voters.remove(voter);
        voters.sort(Comparator.comparing(Broker::runs));
        for (Broker old : voters) {
            await("the removal of a voter", () -> voter.command("broker", "remove-voter", "" + old.id, "--yes"));
        }
    }

    private List<Broker> votersKnownTo(Broker broker) {
        var request = DescribeQuorumRequest.singletonRequest(Topic.CLUSTER_METADATA_TOPIC_PARTITION);
        var quorum = broker.ask(new DescribeQuorumRequest.Builder(request), DescribeQuorumResponse.class).data();
        var voters = quorum.topics().stream().flatMap(topic -> topic.partitions().get(0).currentVoters().stream());
        return voters.map(replica -> brokers.get(replica.replicaId())).toList();
    }

    void awaitSameMetadata() throws Exception {
        await("the same metadata on all brokers",
            () -> running().stream().map(broker -> new HashSet<>(broker.metadata().topics())).distinct().count() <= 1);
    }

    void awaitDeletion(String topic) throws Exception {
        await("the deletion of " + topic, () -> running().stream().allMatch(broker -> broker.topic(topic).isEmpty()));
    }

    void awaitCoordinator(FindCoordinatorRequest.CoordinatorType type) throws Exception {
        var request = new FindCoordinatorRequest.Builder(
            new FindCoordinatorRequestData().setKeyType(type.id()).setCoordinatorKeys(List.of("any")));
        await("a coordinator",
            () -> any().ask(request, FindCoordinatorResponse.class).coordinators().get(0).errorCode() == 0);
        awaitSameMetadata();
    }

    static void await(String what, Callable<Boolean> isDone) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
        for (long pauseMs = 10; !isDone.call(); pauseMs = Math.min(pauseMs + 5, 200)) {
            if (System.nanoTime() > deadline) throw new AssertionError("waited a minute for " + what);
            Thread.sleep(pauseMs);
        }
    }
}
