// Translates the settings that a test gives a Kafka broker and its controller into flags of chronik-server.
//
// The server's own reference says which settings it serves. The others are dropped, except that a test which sets a
// Java plugin is left out.

import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.regex.Pattern;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;
import scala.jdk.javaapi.CollectionConverters;

final class Settings {
    private static final Pattern PLUGINS = Pattern.compile("(create.topic|alter.config).policy.class.name"
        + "|client.quota.callback.class|(kafka.metrics|metric).reporters|group.*assignors");
    /** The settings of the listeners are made anew, and a single directory is the broker's data directory. */
    private static final Set<String> REPLACED = Set.of(
        "listeners", "advertised.listeners", "listener.security.protocol.map", "log.dirs");
    private static final String PRINCIPAL_BUILDER = "principal.builder.class";
    private static final String BEHIND_FORWARDER = " behind its forwarder";
    /** The settings that Chronik serves, each with whether it can only be set on a running cluster. */
    private static final Map<String, Boolean> IS_LIVE_ONLY = new HashMap<>();

    private final Broker broker;
    private final Map<String, String> given = new TreeMap<>();
    private final Map<String, String> atStart = new TreeMap<>();
    private final Map<String, String> live = new TreeMap<>();
    private final List<String> forwardedListeners = new ArrayList<>();
    private final List<String> otherFlags = new ArrayList<>();

    Settings(Broker broker, boolean isFirstStart) throws Exception {
        this.broker = broker;
        broker.cluster.controllerSettings.forEach((name, value) -> given.put(name, text(value)));
        broker.config.originals().forEach((name, value) -> given.put(name, text(value)));
        given.values().removeIf(String::isEmpty);
        StandIns.changeGivenSettings(given);
        leaveOutPlugins();
        readReference();
        given.forEach((name, value) -> {
            Boolean isLiveOnly = IS_LIVE_ONLY.get(name.replaceFirst("^listener\\.name\\.(?!controller)[^.]*\\.", ""));
            if (isLiveOnly != null && !REPLACED.contains(name)) (isLiveOnly ? live : atStart).put(name, value);
        });
        StandIns.addSettings(atStart, broker.config);
        addListeners();
        addDirectories(isFirstStart);
    }

    private static String text(Object value) {
        if (value instanceof Password password) return password.value();
        if (value instanceof List<?> list) return String.join(",", list.stream().map(Object::toString).toList());
        return value == null ? "" : value.toString();
    }

    private static synchronized void readReference() throws IOException {
        if (!IS_LIVE_ONLY.isEmpty()) return;
        Process server = new ProcessBuilder(Worker.SERVER, "--print-reference").start();
        String page = new String(server.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        String tables = page.substring(page.indexOf("## Settings of the broker"), page.indexOf("### Ignored settings"));
        tables.lines().filter(row -> row.startsWith("| `"))
            .forEach(row -> IS_LIVE_ONLY.put(row.split("`")[1], row.contains("live only")));
    }

    private void leaveOutPlugins() {
        for (String name : given.keySet()) {
            if (PLUGINS.matcher(name).matches()) throw NotAvailable.plugin(name);
        }
        if (!given.getOrDefault("authorizer.class.name", ".StandardAuthorizer").endsWith(".StandardAuthorizer")) {
            throw NotAvailable.plugin("an authorizer of its own");
        }
    }

    private void addListeners() throws Exception {
        List<String> bound = new ArrayList<>();
        List<String> advertised = new ArrayList<>();
        List<String> protocols = new ArrayList<>();
        Logins logins = new Logins(broker, atStart);
        for (var listener : CollectionConverters.asJava(broker.config.effectiveAdvertisedBrokerListeners())) {
            String name = listener.listener();
            SecurityProtocol protocol = listener.securityProtocol();
            String user = builtPrincipal(name, protocol);
            if (user != null) {
                forwardedListeners.add(name);
                logins.addForwarded(name, user);
            } else if (protocol.name.startsWith("SASL")) {
                logins.addListener(name);
            }
            bound.add(name + "://127.0.0.1:" + broker.port(user == null ? name : name + BEHIND_FORWARDER));
            advertised.add(name + "://localhost:" + broker.port(name));
            protocols.add(name + ":" + (user == null ? protocol : SecurityProtocol.SASL_PLAINTEXT));
        }
        logins.writeUsers();
        // Chronik refuses settings that no listener uses.
        if (protocols.stream().noneMatch(protocol -> protocol.endsWith("SSL"))) dropAll("ssl.");
        if (protocols.stream().noneMatch(protocol -> protocol.contains(":SASL"))) dropAll("sasl.");
        String own = "," + Broker.OWN_LISTENER + "://" + broker.ownAddress();
        atStart.put("listeners", String.join(",", bound) + own);
        atStart.put("advertised.listeners", String.join(",", advertised) + own);
        protocols.add(Broker.OWN_LISTENER + ":" + SecurityProtocol.PLAINTEXT);
        atStart.put("listener.security.protocol.map", String.join(",", protocols));
    }

    private void dropAll(String prefix) {
        atStart.keySet().removeIf(name -> name.startsWith(prefix));
    }

    static String prefix(String listener) {
        return "listener.name." + listener.toLowerCase(Locale.ROOT) + ".";
    }

    /** The user that the test's own class names for this listener, or null if the test has no such class. */
    private String builtPrincipal(String listener, SecurityProtocol protocol) throws ClassNotFoundException {
        String builder = given.getOrDefault(prefix(listener) + PRINCIPAL_BUILDER, given.get(PRINCIPAL_BUILDER));
        if (builder == null) return null;
        if (protocol != SecurityProtocol.PLAINTEXT) throw NotAvailable.plugin(PRINCIPAL_BUILDER);
        var connection = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener);
        var principal = Utils.newInstance(builder, KafkaPrincipalBuilder.class).build(connection);
        if (!principal.getPrincipalType().equals("User")) throw NotAvailable.plugin("principals that are not users");
        return principal.getName();
    }

    private void addDirectories(boolean isFirstStart) throws IOException {
        List<String> directories = broker.config.logDirs();
        if (directories.size() > 1) {
            // The harness has formatted them for Kafka.
            for (String directory : isFirstStart ? directories : List.<String>of()) {
                for (File file : new File(directory).listFiles()) Utils.delete(file);
            }
            atStart.put("log.dirs", String.join(",", directories));
        }
        if ("true".equals(given.get("remote.log.storage.system.enable"))) {
            Path store = Files.createDirectories(broker.cluster.folder.resolve("store"));
            Files.write(store.resolve("chronik-store"), new byte[0]);
            otherFlags.addAll(List.of("--remote-storage", store.toUri().toString()));
        }
    }

    boolean hasAuthorizer() {
        return atStart.containsKey("authorizer.class.name");
    }

    List<String> flags() {
        List<String> flags = new ArrayList<>(otherFlags);
        atStart.forEach((name, value) -> flags.addAll(List.of("--set", name + "=" + value)));
        return flags;
    }

    List<String> dropped() {
        return given.keySet().stream().filter(name -> !atStart.containsKey(name) && !live.containsKey(name)).toList();
    }

    List<Forwarder> startForwarders() throws IOException {
        List<Forwarder> forwarders = new ArrayList<>();
        for (String name : forwardedListeners) {
            forwarders.add(new Forwarder(broker.port(name), broker.port(name + BEHIND_FORWARDER),
                () -> builtPrincipal(name, SecurityProtocol.PLAINTEXT)));
        }
        return forwarders;
    }

    /** Sets what only a running cluster takes. */
    void applyToNewCluster() throws Exception {
        for (var setting : live.entrySet()) {
            boolean isSet = broker.command("config", "set", setting.toString(), "--yes");
            if (!isSet) throw new IOException(setting + " was refused");
        }
        Logins.createScramUsers(broker);
    }
}
