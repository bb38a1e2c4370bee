// A JVM that runs Kafka's tests through JUnit, one at a time. It reads commands from its standard input, and answers on
// its standard output. Tabs separate the fields.
//
//   list CLASS                  Answers "shared METHODS" if the tests share a cluster, and else "separate METHODS".
//   run CLASS METHODS JUNIT-ID  Runs the methods, or only the variant with this id. Answers "broker PID" for each
//                               process, "result LINE" for each test, "complete" after all variants of a method, and
//                               at last "end clean", or "end dirty" if the tests have left clients running.

import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.security.auth.login.Configuration;
import org.apache.kafka.common.security.JaasUtils;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

final class Worker {
    static final String ANSWER = "worker: ";
    static final String SERVER = System.getProperty("suite.server");
    static final String COMMAND = System.getProperty("suite.command");
    static final Path LOGS = Path.of(System.getProperty("suite.logs"));
    private static final PrintStream ANSWERS = System.out;
    private static final Pattern CLIENT_THREADS = Pattern.compile(
        "kafka-(producer-network|admin-client|coordinator-heartbeat)-thread|consumer_background|StreamThread|Herder");
    /** The first two let JUnit find Kafka's annotations for clusters, and the last is Kafka's own setting. */
    private static final Map<String, String> JUNIT = Map.of(
        "junit.jupiter.extensions.autodetection.enabled", "true",
        "junit.jupiter.extensions.autodetection.include", "Variants,*ClusterTestExtensions",
        "junit.jupiter.execution.timeout.default", "240s",
        "junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}");

    /** The test that runs, or its class before the first test. It names the log files. */
    static volatile String test;

    private Worker() {}

    public static void main(String[] arguments) {
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(InputStream.nullInputStream());
        System.setOut(System.err);
        try {
            Glue.install(!SERVER.equals(Options.KAFKA));
            // Kafka's filter would drop the tests that its authors have marked as flaky.
            var config = LauncherConfig.builder().enablePostDiscoveryFilterAutoRegistration(false).build();
            Launcher launcher = LauncherFactory.create(config);
            for (String line = commands.readLine(); line != null; line = commands.readLine()) {
                String[] fields = line.split("\t", -1);
                Class<?> type = Class.forName(fields[1], false, Worker.class.getClassLoader());
                if (fields[0].equals("list")) list(type);
                else run(launcher, type, List.of(fields[2].split(" ")), fields[3]);
            }
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Cluster.endAll();
        // The shutdown hook of a worker of Kafka Connect that never started would wait for ever.
        Runtime.getRuntime().halt(1);
    }

    static void answer(String kind, String text) {
        ANSWERS.println(ANSWER + kind + "\t" + text);
    }

    private static List<Method> methods(Class<?> type, Class<? extends Annotation> annotation) {
        return AnnotationSupport.findAnnotatedMethods(type, annotation, HierarchyTraversalMode.TOP_DOWN);
    }

    private static void list(Class<?> type) {
        // The harness of the Scala tests only looks for threads before and after all tests.
        boolean sharesCluster = Stream.of(BeforeAll.class, AfterAll.class).flatMap(it -> methods(type, it).stream())
            .anyMatch(method -> !method.getDeclaringClass().getName().equals("kafka.server.QuorumTestHarness"));
        List<String> names = methods(type, Testable.class).stream().map(Method::getName).distinct().toList();
        if (names.isEmpty()) throw new IllegalArgumentException(type + " has no tests");
        answer(sharesCluster ? "shared" : "separate", String.join(" ", names));
    }

    private static void run(Launcher launcher, Class<?> type, List<String> names, String junitId) {
        test = ClassList.testName(type.getName(), "all");
        var request = LauncherDiscoveryRequestBuilder.request().enableImplicitConfigurationParameters(false);
        if (junitId.isEmpty()) {
            for (Method method : methods(type, Testable.class)) {
                if (names.contains(method.getName())) request.selectors(DiscoverySelectors.selectMethod(type, method));
            }
        } else {
            request.selectors(DiscoverySelectors.selectUniqueId(junitId));
        }
        launcher.execute(request.configurationParameters(JUNIT).build(), new Reporter(type.getName(), names));
        // A test that has timed out leaves this thread interrupted.
        Thread.interrupted();
        Cluster.endAll();
        System.clearProperty(JaasUtils.JAVA_LOGIN_CONFIG_PARAM);
        Configuration.setConfiguration(null);
        var threads = Thread.getAllStackTraces().keySet().stream().map(Thread::getName);
        answer("end", threads.anyMatch(CLIENT_THREADS.asPredicate()) ? "dirty" : "clean");
    }
}
