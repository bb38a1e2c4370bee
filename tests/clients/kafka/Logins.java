// Gives a broker the users and keys for SASL. Kafka's tests put them into a JAAS configuration, which Chronik does not
// read, so each mechanism gets its own settings here.

import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Queue;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.JaasContext;

final class Logins {
    private static final Pattern SCRAM_USER = Pattern.compile("(SCRAM-SHA-\\d+)=\\[name=(.*),password=(.*)]");
    private static final Queue<String> SCRAM_USERS = new ConcurrentLinkedQueue<>();
    private static final String OAUTH = "sasl.oauthbearer.";

    private final Broker broker;
    private final Map<String, String> settings;
    private final Map<String, String> passwords = new TreeMap<>();

    /** The methods add to `settings`. */
    Logins(Broker broker, Map<String, String> settings) {
        this.broker = broker;
        this.settings = settings;
    }

    void addForwarded(String listener, String user) {
        settings.put(Settings.prefix(listener) + "sasl.enabled.mechanisms", "PLAIN");
        passwords.put(user, Forwarder.PASSWORD);
        // The test of quotas for the controller changes between these users while the broker runs.
        passwords.put("ThrottledPrincipal", Forwarder.PASSWORD);
        passwords.put("UnboundedPrincipal", Forwarder.PASSWORD);
    }

    void addListener(String listener) throws IOException {
        String prefix = Settings.prefix(listener);
        Map<String, Object> values = broker.config.valuesWithPrefixOverride(prefix);
        var mechanisms = ((List<?>) values.get("sasl.enabled.mechanisms")).stream().map(Object::toString).toList();
        settings.put(prefix + "sasl.enabled.mechanisms", String.join(",", mechanisms));
        for (String mechanism : mechanisms) {
            String ownPrefix = mechanism.toLowerCase(Locale.ROOT) + ".";
            Object handler = values.get(ownPrefix + "sasl.server.callback.handler.class");
            if (handler instanceof Class<?> type && type.getName().contains("Test")) {
                throw NotAvailable.plugin("a login handler of its own");
            }
            var jaas = JaasContext.loadServerContext(new ListenerName(listener), mechanism, values);
            for (var module : jaas.configurationEntries()) {
                module.getOptions().forEach((name, value) -> {
                    if (mechanism.equals("PLAIN") && name.startsWith("user_")) {
                        passwords.put(name.substring("user_".length()), value.toString());
                    } else if (mechanism.equals("GSSAPI") && name.equals("keyTab")) {
                        settings.put(prefix + "sasl.kerberos.keytab", value.toString());
                    }
                });
            }
            if (mechanism.equals("OAUTHBEARER")) addTokenKeys(prefix);
        }
    }

    /** The keys are those of the test's identity provider, or else those with which the glue signs. */
    private void addTokenKeys(String prefix) throws IOException {
        Map<String, Object> given = broker.config.originalsWithPrefix(prefix + "oauthbearer." + OAUTH);
        String keys;
        if (given.get("jwks.endpoint.url") instanceof String url) {
            given.forEach((name, value) -> settings.put(prefix + OAUTH + name, value.toString()));
            // The provider runs in this JVM without TLS, and Chronik fetches keys only with TLS.
            try (InputStream download = URI.create(url).toURL().openStream()) {
                keys = new String(download.readAllBytes(), StandardCharsets.UTF_8);
            }
        } else {
            settings.put(prefix + OAUTH + "expected.issuer", Tokens.ISSUER);
            keys = Tokens.publicKeys();
        }
        Path file = Files.writeString(broker.cluster.folder.resolve(prefix + broker.id + ".jwks"), keys);
        settings.put(prefix + OAUTH + "jwks.endpoint.url", file.toUri().toString());
    }

    void writeUsers() throws IOException {
        if (passwords.isEmpty()) return;
        var lines = passwords.entrySet().stream().map(user -> user.getKey() + ":" + user.getValue()).toList();
        Path file = Files.write(broker.cluster.folder.resolve("users-" + broker.id), lines);
        Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rw-------"));
        settings.put("sasl.users.file", file.toString());
    }

    /** The variables that point the broker's Kerberos library to the realm of the test's KDC. */
    static Map<String, String> variables(Path folder) {
        String config = System.getProperty("java.security.krb5.conf", "/dev/null");
        return Map.of("KRB5_CONFIG", config, "KRB5RCACHEDIR", folder.toString());
    }

    /** Keeps the users that a test gives to Kafka's formatter, until the cluster has started. */
    static void rememberScramUsers(List<?> formatterArguments) {
        formatterArguments.forEach(user -> SCRAM_USERS.add(user.toString()));
    }

    static void createScramUsers(Broker broker) throws Exception {
        for (String argument = SCRAM_USERS.poll(); argument != null; argument = SCRAM_USERS.poll()) {
            Matcher user = SCRAM_USER.matcher(argument);
            if (!user.matches()) throw new IllegalArgumentException("not a SCRAM user: " + argument);
            var credential = new ScramCredentialInfo(ScramMechanism.fromMechanismName(user.group(1)), 4096);
            var change = new UserScramCredentialUpsertion(user.group(2), credential, user.group(3));
            try (Admin admin = broker.admin()) {
                admin.alterUserScramCredentials(List.of(change)).all().get();
            }
        }
    }
}
