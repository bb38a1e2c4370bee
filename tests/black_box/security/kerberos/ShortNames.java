// Reads lines of rules and a principal with a tab between them, and prints the user that Kafka's own class gives, or "-".

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.List;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

public class ShortNames {
    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines()
            .map(line -> line.split("\t"))
            .forEach(pair -> System.out.println(user(arguments[0], pair[0], pair[1])));
    }

    private static String user(String realm, String rules, String principal) {
        try {
            var namer = KerberosShortNamer.fromUnparsedRules(realm, List.of(rules.split("\\s*,\\s*")));
            return namer.shortName(KerberosName.parse(principal));
        } catch (IOException | RuntimeException refused) {
            return "-";
        }
    }
}
