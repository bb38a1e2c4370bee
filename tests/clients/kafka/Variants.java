// Names the variants of a test method, and decides which of them run. JUnit loads this class as an extension.
//
// Many tests run once with a separate controller and once with a combined one. Chronik's brokers are always combined,
// so both runs would be the same. The second is dropped, and is not counted.

import java.io.IOException;
import java.nio.file.Path;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

public final class Variants implements ExecutionCondition {
    static final String TWIN = "the same with the other kind of controller";
    /** Marks a reason that comes from left-out.txt. */
    static final String LISTED = "listed: ";
    private static final Pattern NUMBER = Pattern.compile("invocation:(#\\d+)]");
    private static final Pattern CONTROLLER = Pattern.compile("Type=Raft-(Isolated|Combined)(.*)");
    /** The method's name, and what Kafka's harness says about every cluster. */
    private static final Pattern NOISE = Pattern.compile(
        "^\\w+(\\([^)]*\\)\\.?|\\.| \\[\\d+])|Type=Raft-\\w+,|MetadataVersion=[^,]*,?"
            + "|\\w+(SecurityProtocol|ListenerName)=[^,]*,?");
    private static LeftOutList leftOut;

    public Variants() throws IOException {
        if (leftOut != null) return;
        Path sources = Path.of(System.getProperty("suite.sources"));
        leftOut = Boolean.getBoolean("suite.runs.left.out") ? LeftOutList.EMPTY : LeftOutList.read(sources);
    }

    static boolean isVariant(String junitId) {
        return junitId.contains("[test-template-invocation:");
    }

    /** The numbers of the variant and its parameters, such as "#2 groupProtocol=consumer". */
    static String name(String junitId, String displayName) {
        String numbers = String.join("", NUMBER.matcher(junitId).results().map(match -> match.group(1)).toList());
        return numbers.isEmpty() ? "" : Result.oneLine(numbers + " " + NOISE.matcher(displayName).replaceAll(""), 100);
    }

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (!isVariant(context.getUniqueId())) return ConditionEvaluationResult.enabled("");
        if (isTwin(context)) return ConditionEvaluationResult.disabled(TWIN);
        String type = context.getRequiredTestClass().getName();
        String test = ClassList.testName(type, context.getRequiredTestMethod().getName());
        Optional<String> reason = leftOut.reason(test + " " + name(context.getUniqueId(), context.getDisplayName()));
        return reason.map(text -> ConditionEvaluationResult.disabled(LISTED + text))
            .orElse(ConditionEvaluationResult.enabled(""));
    }

    /** Variants can have equal names but other settings. So each kind is counted, and the one that is ahead runs. */
    private static boolean isTwin(ExtensionContext context) {
        Matcher name = CONTROLLER.matcher(context.getDisplayName());
        if (!name.find()) return false;
        var store = context.getParent().orElseThrow().getStore(ExtensionContext.Namespace.create(Variants.class));
        AtomicInteger lead = store.getOrComputeIfAbsent(name.group(2), key -> new AtomicInteger(), AtomicInteger.class);
        return name.group(1).equals("Isolated") ? lead.incrementAndGet() <= 0 : lead.decrementAndGet() >= 0;
    }
}
