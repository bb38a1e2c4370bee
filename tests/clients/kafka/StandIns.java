// Everything that makes a test check less, or something else, than it does in Kafka's own build. Each has its reason.
//
// These follow from how the glue works:
//  1. Before a stop would cost the voters their majority, the votes move to a broker that stays (Cluster.java). The
//     tests stop any broker, and count on a controller that stays.
//  2. What a test reads from a broker's objects comes from requests (the files *View*.java). Only a leader tells its
//     offsets and producers, so it answers for every replica, and its high watermark also stands for the log's end.
//  3. A broker gets only those of the test's settings that Chronik serves (Settings.java), and its log names the rest.
//     Levels of features, such as transaction.version, are always Chronik's.
//  4. Users and keys come from the test's JAAS configuration (Logins.java). If a class of the test names the principal
//     of a plain listener, a forwarder logs in as that user (Forwarder.java). Chronik loads no Java classes.
//  5. The words of errors are not compared (ErrorWords.java). The result of a test says so if they differed.
//  6. Of two variants that differ only in the kind of controller, one runs (Variants.java).
//  7. The brokers' data is in memory if /dev/shm has room (Options.java). No test cuts the power.
// The others are the code below.

import java.util.List;
import java.util.Map;
import kafka.api.QuotaTestClients;
import kafka.network.SocketServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.FindCoordinatorRequest.CoordinatorType;
import org.apache.kafka.common.test.api.DetectThreadLeak;
import scala.jdk.javaapi.CollectionConverters;

final class StandIns {
    /** Chronik has other defaults for these settings, and the tests count on Kafka's. */
    private static final List<String> KAFKAS_DEFAULTS = List.of(
        "default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor", "transaction.state.log.min.isr", "broker.session.timeout.ms",
        "replica.lag.time.max.ms", "leader.imbalance.check.interval.seconds");

    private StandIns() {}

    /** Changes what the test has set, before Settings.java picks what Chronik serves. */
    static void changeGivenSettings(Map<String, String> given) {
        // Chronik ignores this interval, because producers expire at the check of retention.
        given.computeIfAbsent("log.retention.check.interval.ms",
            unused -> given.get("producer.id.expiration.check.interval.ms"));
        // Chronik ignores this number, because all quotas have the same windows. It saves up for one window less than
        // Kafka's controller does.
        String windows = given.get("controller.quota.window.num");
        if (windows != null) given.putIfAbsent("quota.window.num", "" + (Integer.parseInt(windows) + 1));
        // This authorizer denies one user and allows the anonymous one. The standard authorizer does the same here.
        given.replace("authorizer.class.name", "kafka.server.AlterCredentialsTest$TestStandardAuthorizer",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    }

    /** Adds to the settings that a broker gets. */
    static void addSettings(Map<String, String> settings, KafkaConfig config) {
        KAFKAS_DEFAULTS.forEach(name -> settings.putIfAbsent(name, "" + config.values().get(name)));
        // The tests expect replicas and leaders to stay where they are.
        settings.put("balance.mode", "off");
        // The glue's own requests come without a login.
        if (settings.containsKey("authorizer.class.name")) {
            settings.merge("super.users", "User:ANONYMOUS", (users, glue) -> users + ";" + glue);
        }
    }

    /** These also apply with Kafka's own brokers. */
    static void installForBoth() {
        // Leaked threads are not looked for. They would be the glue's or those of an earlier test, never a broker's.
        Detours.replace("org.apache.kafka.common.test.api.DetectThreadLeak", "of",
            (self, arguments) -> (DetectThreadLeak) List::of);
        Detours.replace("kafka.server.QuorumTestHarness$", "verifyNoUnexpectedThreads", Detours.NOTHING);
    }

    static void installForChronik() {
        ErrorWords.install();
        replaceSetUp();
        replaceChecksOfFiles();
        replaceChecksOfMetrics();
        replaceStreamsGroups();
        // Tests that write requests by hand take the newest version that they know, without asking the broker. They
        // get the newest that Chronik serves. Kafka's clients are left to negotiate.
        Detours.replace("org.apache.kafka.common.protocol.ApiKeys", "latestVersion", (self, arguments) -> {
            ApiKeys api = (ApiKeys) self;
            short known = api.messageType.highestSupportedVersion(arguments.length == 0 || (boolean) arguments[0]);
            short served = Wire.newestServed(api);
            return served < known && !isCalledByClient() ? served : Detours.ORIGINAL;
        });
        // The test that tries each API with and without its ACLs skips the APIs that Chronik does not advertise.
        Detours.replace("kafka.api.AuthorizerIntegrationTest", "sendRequests", (self, arguments) -> {
            var requests = CollectionConverters.asJava((scala.collection.mutable.Map<?, ?>) arguments[0]);
            for (Object api : List.copyOf(requests.keySet())) {
                if (Wire.isServed((ApiKeys) api)) continue;
                requests.remove(api);
                Reporter.remark("without " + api);
            }
            return Detours.ORIGINAL;
        });
        // Chronik accepts no token without a signature. So the glue signs the tests' tokens, with the same claims.
        Detours.replace("org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredJws",
            "value", (self, arguments) -> Tokens.signed(self));
    }

    private static boolean isCalledByClient() {
        return StackWalker.getInstance().walk(frames -> frames.map(StackWalker.StackFrame::getClassName)
            .anyMatch(type -> type.startsWith("org.apache.kafka.clients.") && !type.contains("Test")));
    }

    private static void replaceSetUp() {
        // Clients cannot create the internal topics. The first question for a coordinator creates each, with the
        // partitions and replicas of the broker's settings.
        Detours.replace(Glue.INSTANCE, "createTopic", (self, arguments) -> {
            if (!arguments[0].equals(Topic.GROUP_METADATA_TOPIC_NAME)) return Detours.ORIGINAL;
            return Glue.done(() -> Glue.clusterOfInstance(self).awaitCoordinator(CoordinatorType.GROUP));
        });
        Detours.replace(Glue.SCALA_UTILS, "createOffsetsTopicWithAdmin", (self, arguments) -> {
            Glue.clusterOfBrokers(arguments[1]).awaitCoordinator(CoordinatorType.GROUP);
            return scala.collection.immutable.Map$.MODULE$.empty();
        });
        Detours.replace(Glue.SCALA_UTILS, "createTopicWithAdmin", (self, arguments) -> {
            if (!arguments[1].equals(Topic.TRANSACTION_STATE_TOPIC_NAME)) return Detours.ORIGINAL;
            Glue.clusterOfBrokers(arguments[2]).awaitCoordinator(CoordinatorType.TRANSACTION);
            return scala.collection.immutable.Map$.MODULE$.empty();
        });
        // What a test sends straight to the controller goes to a broker, which passes it on.
        Detours.replace(Glue.CONTROLLER, "socketServer", (self, arguments) -> new View<>(SocketServer.class)
            .with("boundPort", () -> Cluster.of(self).any().port(Broker.OWN_LISTENER))
            .build());
        // Eligible leader replicas cannot be switched off, so these tests of elections run with them.
        Detours.replace("kafka.api.PlaintextAdminIntegrationTest", "disableEligibleLeaderReplicas", Detours.NOTHING);
        Detours.replace("org.apache.kafka.server.UncleanLeaderElectionTest", "disableEligibleLeaderReplicas",
            Detours.NOTHING);
    }

    private static void replaceChecksOfFiles() {
        // A topic counts as deleted once no broker lists it. Kafka's check also looks at its own files.
        Detours.replace(Glue.INSTANCE, "waitTopicDeletion",
            (self, arguments) -> Glue.done(() -> Glue.clusterOfInstance(self).awaitDeletion((String) arguments[0])));
        Detours.replace(Glue.SCALA_UTILS, "verifyTopicDeletion", (self, arguments) ->
            Glue.done(() -> Glue.clusterOfBrokers(arguments[2]).awaitDeletion((String) arguments[0])));
        // Most tests of share consumers end with a look into __share_group_state, which Chronik does not have.
        Detours.replace("org.apache.kafka.clients.consumer.ShareConsumerTest",
            "verifyShareGroupStateTopicRecordsProduced", Detours.NOTHING);
    }

    /** The broker's metrics are not in this JVM. These tests check what clients see, and the metrics in addition. */
    private static void replaceChecksOfMetrics() {
        Detours.replace("org.apache.kafka.clients.consumer.ShareConsumerTest", "verifyYammerMetricCount",
            Detours.NOTHING);
        Detours.replace("kafka.api.EndToEndAuthorizationTest", "confirmReauthenticationMetrics", Detours.NOTHING);
        // Tests of quotas learn from the client's metric that it is throttled. They wait a second for a new quota.
        String quotas = "kafka.api.QuotaTestClients";
        Detours.replace(quotas, "verifyThrottleTimeMetric", Detours.NOTHING);
        Detours.replace(quotas, "verifyThrottleTimeRequestChannelMetric", Detours.NOTHING);
        Detours.Body waitASecond = (self, arguments) -> Glue.done(() -> Thread.sleep(1000));
        Detours.replace(quotas, "waitForQuotaUpdate", waitASecond);
        Detours.replace("kafka.server.ControllerMutationQuotaTest", "waitUserQuota", waitASecond);
        // They read that metric in a busy loop, which would starve the client and the broker on a small machine.
        Detours.replace(quotas + "$", "metricValue", (self, arguments) -> {
            Thread.sleep(1);
            return Detours.ORIGINAL;
        });
        Detours.replace(quotas, "throttleMetric", (self, arguments) -> {
            QuotaTestClients clients = (QuotaTestClients) self;
            boolean produces = arguments[0].toString().equalsIgnoreCase("produce");
            var metrics = produces ? clients.producer().metrics() : clients.consumer().metrics();
            String name = produces ? "produce-throttle-time-max" : "fetch-throttle-time-max";
            return metrics.values().stream().filter(it -> it.metricName().name().equals(name)).findAny().orElseThrow();
        });
    }

    /** Chronik has no streams groups. Most tests of Kafka Streams have a variant for each protocol. */
    private static void replaceStreamsGroups() {
        Detours.replace("org.apache.kafka.streams.processor.internals.StreamThread", "initStreamsRebalanceData",
            (self, arguments) -> {
                throw new NotAvailable("streams groups", "group.protocol=streams");
            });
        // The variants for the classic protocol set these configs of streams groups too, where they have no effect.
        for (String setter : List.of("setGroupSessionTimeout", "setGroupHeartbeatTimeout", "setGroupStandbyReplicas",
            "setGroupStreamsInitialRebalanceDelay")) {
            Detours.replace("org.apache.kafka.streams.integration.utils.EmbeddedKafkaCluster", setter, Detours.NOTHING);
        }
    }
}
