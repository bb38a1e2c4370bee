// Makes Kafka's test harnesses start Chronik. All of them get their brokers from two classes, BrokerServer and
// ControllerServer, whose methods are replaced here. So are the harnesses' waits that look into those classes.
//
// Whatever changes what a test checks belongs in StandIns.java, not here.

import java.util.Collection;
import java.util.List;
import java.util.function.Function;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.connect.runtime.isolation.PluginDiscoveryMode;
import org.apache.kafka.metadata.BrokerState;
import scala.jdk.javaapi.CollectionConverters;

final class Glue {
    // These are strings, because a class must not be loaded before its methods are replaced.
    static final String INSTANCE = "org.apache.kafka.common.test.ClusterInstance";
    static final String SCALA_UTILS = "kafka.utils.TestUtils$";
    static final String CONTROLLER = "kafka.server.ControllerServer";
    private static final String KIT = "org.apache.kafka.common.test.KafkaClusterTestKit";
    private static final String BROKER = "kafka.server.BrokerServer";
    /** These methods of both servers work without a start. */
    private static final String[] KEPT = {
        "config", "sharedServer", "time", "lock", "brokerFeatures", "NumFetchSessionCacheShards",
        "socketServerFirstBoundPortFuture", "logger", "loggerName", "logIdent", "msgWithLogIdent",
        "trace", "debug", "info", "warn", "error", "fatal",
    };

    private Glue() {}

    static void install(boolean withChronik) {
        // Each worker of Kafka Connect would otherwise search all jars for plugins, which takes seconds.
        Detours.replace("org.apache.kafka.connect.runtime.WorkerConfig", "pluginDiscovery",
            (self, arguments) -> PluginDiscoveryMode.SERVICE_LOAD);
        Detours.replace("org.apache.kafka.test.TestSslUtils", "generateKeyPair",
            (self, arguments) -> arguments[0].equals("RSA") ? KeyPairs.nextRsa() : Detours.ORIGINAL);
        StandIns.installForBoth();
        if (withChronik) {
            replaceBroker();
            replaceController();
            replaceHarnesses();
            StandIns.installForChronik();
        }
        Detours.install();
    }

    private static void replaceBroker() {
        Detours.keepOnly(BROKER, KEPT);
        Detours.replace(BROKER, "startup", (self, arguments) -> done(Broker.of(self)::start));
        Detours.replace(BROKER, "shutdown", (self, arguments) -> done(Broker.of(self)::stop));
        Detours.replace(BROKER, "awaitShutdown", Detours.NOTHING);
        Detours.replace(BROKER, "boundPort", (self, arguments) -> Broker.of(self).port(arguments[0]));
        brokerHas("isShutdown", broker -> !broker.runs());
        brokerHas("brokerState", broker -> broker.runs() ? BrokerState.RUNNING : BrokerState.SHUTTING_DOWN);
        brokerHas("clusterId", broker -> broker.metadata().clusterId());
        brokerHas("socketServer", BrokerViews::socketServer);
        brokerHas("metadataCache", BrokerViews::metadataCache);
        brokerHas("dataPlaneRequestProcessor", BrokerViews::apis);
        brokerHas("lifecycleManager", broker -> BrokerViews.lifecycleManager());
        brokerHas("replicaManager", ReplicaViews::replicaManager);
        brokerHas("logManager", ReplicaViews::logManager);
        brokerHas("authorizerPlugin", broker -> AuthorizerView.of(() -> broker));
    }

    private static void brokerHas(String method, Function<Broker, Object> value) {
        Detours.replace(BROKER, method, (self, arguments) -> value.apply(Broker.of(self)));
    }

    /** No process stands for a controller. Its start and its end are those of the cluster. */
    private static void replaceController() {
        Detours.keepOnly(CONTROLLER, KEPT);
        Detours.replace(CONTROLLER, "startup", (self, arguments) -> done(() -> Cluster.open(self)));
        Detours.replace(CONTROLLER, "shutdown", (self, arguments) -> done(Cluster.of(self)::end));
        Detours.replace(CONTROLLER, "awaitShutdown", Detours.NOTHING);
        Detours.replace(CONTROLLER, "clusterId", (self, arguments) -> Cluster.of(self).any().metadata().clusterId());
        Detours.replace(CONTROLLER, "controller", (self, arguments) -> BrokerViews.controller(Cluster.of(self)));
        Detours.replace(CONTROLLER, "authorizerPlugin", (self, arguments) -> AuthorizerView.of(Cluster.of(self)::any));
    }

    private static void replaceHarnesses() {
        // The kit starts all servers at once, but a broker needs the controller's settings.
        Detours.replace(KIT, "startup", (self, arguments) -> {
            controllers(self).forEach(Cluster::open);
            return Detours.ORIGINAL;
        });
        Detours.replace(KIT, "bootstrapControllers", (self, arguments) -> {
            throw new NotAvailable("separate controllers", "a controller's listener");
        });
        Detours.replace(KIT, "raftManagers", (self, arguments) -> {
            throw new NotAvailable("separate controllers", "the Raft client of a controller");
        });
        // Killing the brokers of a test that is over is faster than stopping them one by one.
        Detours.replace(KIT, "close", (self, arguments) -> {
            controllers(self).forEach(controller -> Cluster.of(controller).end());
            return Detours.ORIGINAL;
        });
        Detours.replace(SCALA_UTILS, "shutdownServers", (self, arguments) -> {
            boolean deletesData = (boolean) arguments[1];
            if (deletesData) list(arguments[0]).forEach(server -> Broker.of(server).kill());
            return Detours.ORIGINAL;
        });
        Detours.replace(INSTANCE, "ensureConsistentMetadata",
            (self, arguments) -> done(clusterOfInstance(self)::awaitSameMetadata));
        Detours.replace(SCALA_UTILS, "ensureConsistentKRaftMetadata",
            (self, arguments) -> done(Cluster.of(arguments[1])::awaitSameMetadata));
        Detours.replace("org.apache.kafka.metadata.storage.Formatter", "setScramArguments", (self, arguments) -> {
            Logins.rememberScramUsers((List<?>) arguments[0]);
            return Detours.ORIGINAL;
        });
    }

    interface Action {
        void run() throws Exception;
    }

    /** Runs the body of a method that returns nothing. */
    static Object done(Action action) throws Exception {
        action.run();
        return null;
    }

    private static Collection<?> controllers(Object kit) {
        return ((KafkaClusterTestKit) kit).controllers().values();
    }

    static Cluster clusterOfInstance(Object instance) {
        Collection<?> brokers = ((ClusterInstance) instance).brokers().values();
        return Cluster.of(brokers.iterator().next());
    }

    static Cluster clusterOfBrokers(Object scalaSequence) {
        return Cluster.of(list(scalaSequence).get(0));
    }

    private static List<?> list(Object scalaSequence) {
        return CollectionConverters.asJava((scala.collection.Seq<?>) scalaSequence);
    }
}
