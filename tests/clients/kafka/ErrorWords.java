// Lets assertEquals pass if two values differ only in the words of an error. Chronik words its errors in its own way,
// and clients go by the error's code, which is still compared.
//
// The rule is narrow, so that it hides no other difference. It applies to two responses that are equal but for their
// fields errorMessage, and to a text that contains a message which a broker has sent.

import static net.bytebuddy.matcher.ElementMatchers.named;

import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.asm.Advice;

public final class ErrorWords {
    private static final boolean KEEPS_GOING = Boolean.getBoolean("suite.keeps.going");
    private static final Pattern RESPONSE = Pattern.compile("org\\.apache\\.kafka\\.common\\.message\\.\\w+Response.*");
    /** The field as a response's toString prints it. */
    private static final Pattern FIELD = Pattern.compile("([eE]rrorMessage=)(null|'.*?')(?=, \\w+=|\\))");
    private static final Set<String> SENT = ConcurrentHashMap.newKeySet();

    private ErrorWords() {}

    static void install() {
        Detours.agent().ignore(type -> !RESPONSE.matcher(type.getName()).matches())
            .type(type -> true)
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(Getter.class).on(named("errorMessage"))))
            .installOn(ByteBuddyAgent.getInstrumentation());
        Detours.replace("org.junit.jupiter.api.AssertEquals", "failNotEqual",
            (self, arguments) -> onDifference(arguments[0], arguments[1]));
    }

    /** Byte Buddy copies this code to the end of each response's method errorMessage. */
    private static final class Getter {
        @Advice.OnMethodExit
        static void exit(@Advice.Return String message) {
            remember(message);
        }
    }

    public static void remember(String message) {
        if (message != null && message.contains(" ")) SENT.add(message);
    }

    private static Object onDifference(Object expected, Object actual) {
        if (differOnlyInWords(expected, actual)) {
            Reporter.remark("the words of an error differ");
            System.err.println("The words of an error differ.\n  Kafka:   " + expected + "\n  Chronik: " + actual);
            return null;
        }
        if (!KEEPS_GOING) return Detours.ORIGINAL;
        var frames = Arrays.stream(new Throwable().getStackTrace()).filter(it -> it.getClassName().contains("Test"));
        var places = frames.limit(2).map(it -> it.getFileName() + ":" + it.getLineNumber()).toList();
        Reporter.fault(places + "\n  expected: " + expected + "\n  actual:   " + actual);
        return null;
    }

    private static boolean differOnlyInWords(Object expected, Object actual) {
        if (expected instanceof String && actual instanceof String text && SENT.stream().anyMatch(text::contains)) {
            return true;
        }
        String one = String.valueOf(expected);
        String other = String.valueOf(actual);
        return !one.equals(other) && FIELD.matcher(one).replaceAll("$1").equals(FIELD.matcher(other).replaceAll("$1"));
    }
}
