// One process of chronik-server, which stands for a BrokerServer of a test. It keeps its ports and its data when the
// test restarts it. A process that ends by itself fails the test, even if the test does not notice.

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import kafka.server.BrokerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;

final class Broker {
    /** The name of one more listener, for the glue's own requests. */
    static final String OWN_LISTENER = "GLUE";
    private static final String PEER_LISTENER = "peers";
    /** With two shards, requests cross between shards. More would only cost processor time. */
    private static final String SHARDS = "2";

    final Cluster cluster;
    final int id;
    volatile KafkaConfig config;
    volatile Settings settings;
    private final Map<String, Integer> ports = new ConcurrentHashMap<>();
    private volatile List<Forwarder> forwarders = List.of();
    private volatile Process process;
    private volatile boolean isReady;

    private Broker(Cluster cluster, int id) {
        this.cluster = cluster;
        this.id = id;
    }

    static Broker of(Object server) {
        KafkaConfig config = ((BrokerServer) server).config();
        Cluster cluster = Cluster.of(server);
        Broker broker = cluster.brokers.computeIfAbsent(config.nodeId(), id -> new Broker(cluster, id));
        broker.config = config;
        return broker;
    }

    /** The port for a ListenerName, or for a name as a string. */
    int port(Object listener) {
        String name = listener instanceof ListenerName it ? it.value() : (String) listener;
        return ports.computeIfAbsent(name.toUpperCase(Locale.ROOT), unused -> Ports.take());
    }

    boolean runs() {
        return isReady && process.isAlive();
    }

    void start() throws Exception {
        if (runs()) return;
        boolean createsCluster;
        synchronized (cluster) {
            if (cluster.hasEnded) throw new IllegalStateException("the cluster has ended");
            settings = new Settings(this, process == null);
            createsCluster = cluster.voter == null;
            if (createsCluster) cluster.voter = this;
            // If all brokers have stopped, the last of them comes back for as long as it takes to pass its vote on.
            Broker woken = cluster.voter != this && !cluster.voter.runs() ? cluster.voter : null;
            if (woken != null) woken.start();
            launch();
            if (cluster.voter == this || woken != null) awaitStart();
            if (woken != null) woken.stop();
            if (createsCluster) settings.applyToNewCluster();
        }
        awaitStart();
    }

    private void launch() throws IOException {
        List<String> line = new ArrayList<>(List.of(
            Worker.SERVER, "run", "--node-id", "" + id, "--data-dir", cluster.folder + "/" + id, "--shards", SHARDS,
            "--admin-port", "0", "--raft-addr", "127.0.0.1:" + port(PEER_LISTENER),
            "--peers", cluster.voter.id + "@localhost:" + cluster.voter.port(PEER_LISTENER)));
        // This flag does nothing if the broker has data.
        if (cluster.voter == this) line.add("--bootstrap");
        line.addAll(settings.flags());
        String header = String.join(" ", line) + "\nSettings that were not passed on: " + settings.dropped() + "\n";
        Files.writeString(log(), header, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        forwarders = settings.startForwarders();
        ProcessBuilder builder = logged(line);
        builder.environment().putAll(Logins.variables(cluster.folder));
        process = builder.start();
        Reporter.onBrokerStart();
        Worker.answer("broker", "" + process.pid());
    }

    private void awaitStart() throws Exception {
        if (isReady) return;
        Cluster.await("the start of broker " + id, () -> {
            if (!process.isAlive()) throw new AssertionError(howItEnded());
            try {
                Wire.learnVersions(port(OWN_LISTENER));
                return ownMetadata().brokers().find(id) != null;
            } catch (UncheckedIOException notListening) {
                return false;
            }
        });
        isReady = true;
    }

    /** Stops the broker as an operator does. */
    void stop() throws Exception {
        if (!runs()) return;
        synchronized (cluster) {
            cluster.passVote(this);
            isReady = false;
        }
        process.destroy();
        if (!process.waitFor(1, TimeUnit.MINUTES)) Reporter.fault("broker " + id + " did not stop in a minute");
        else if (process.exitValue() != 0 && !cluster.hasEnded) Reporter.fault(howItEnded());
        kill();
    }

    void kill() {
        if (isReady && !process.isAlive()) Reporter.fault(howItEnded());
        isReady = false;
        forwarders.forEach(Forwarder::close);
        if (process != null) process.destroyForcibly().onExit().join();
    }

    /** Kills the broker for good. */
    void end() {
        kill();
        ports.values().forEach(Ports::release);
    }

    private String howItEnded() {
        try {
            List<String> lines = Files.readAllLines(log());
            return "broker " + id + " ended with status " + process.exitValue() + ": " + lines.get(lines.size() - 1);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private Path log() {
        return Worker.LOGS.resolve(cluster.test + ".broker-" + id + ".log");
    }

    private ProcessBuilder logged(List<String> line) {
        var output = ProcessBuilder.Redirect.appendTo(log().toFile());
        return new ProcessBuilder(line).redirectErrorStream(true).redirectOutput(output);
    }

    /** Runs the program chronik against this broker. True if it succeeded. */
    boolean command(String... words) throws Exception {
        List<String> line = new ArrayList<>(List.of(Worker.COMMAND, "-b", ownAddress()));
        line.addAll(List.of(words));
        return logged(line).start().waitFor() == 0;
    }

    String ownAddress() {
        return "127.0.0.1:" + port(OWN_LISTENER);
    }

    Admin admin() {
        return Admin.create(Map.of("bootstrap.servers", ownAddress()));
    }

    <T> T ask(AbstractRequest.Builder<?> request, Class<T> response) {
        return response.cast(Wire.ask(port(OWN_LISTENER), request));
    }

    private MetadataResponseData ownMetadata() {
        return ask(MetadataRequest.Builder.allTopics(), MetadataResponse.class).data();
    }

    /** Tests also read the metadata of a broker that has stopped. Another broker answers then. */
    MetadataResponseData metadata() {
        return (runs() ? this : cluster.any()).ownMetadata();
    }

    Optional<MetadataResponseTopic> topic(Object name) {
        return metadata().topics().stream().filter(topic -> topic.name().equals(name)).findAny();
    }

    Optional<MetadataResponsePartition> partition(Object topic, Object index) {
        var partitions = topic(topic).stream().flatMap(found -> found.partitions().stream());
        return partitions.filter(partition -> index.equals(partition.partitionIndex())).findAny();
    }
}
