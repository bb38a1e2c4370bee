// Turns JUnit's events during one job into results, and writes the stack traces of failures to the logs.

import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.StandardOpenOption;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;

final class Reporter implements TestExecutionListener {
    private static final String SWITCHED_OFF = "switched off by its authors: ";
    private static final Queue<String> FAULTS = new ConcurrentLinkedQueue<>();
    private static final Queue<String> REMARKS = new ConcurrentLinkedQueue<>();
    private static volatile boolean hadBroker;

    private final String type;
    private final List<String> methods;
    private final Set<String> reported = new LinkedHashSet<>();
    private long startedAt = System.nanoTime();

    Reporter(String type, List<String> methods) {
        this.type = type;
        this.methods = methods;
    }

    /** Fails the running test at its end, whatever the test itself finds. */
    static void fault(String text) {
        FAULTS.add(text);
    }

    /** Adds a remark to the result of the running test. */
    static void remark(String text) {
        REMARKS.add(text);
    }

    static void onBrokerStart() {
        hadBroker = true;
    }

    private static Optional<String> method(TestIdentifier node) {
        return node.getSource().filter(MethodSource.class::isInstance).map(it -> ((MethodSource) it).getMethodName());
    }

    @Override
    public void executionStarted(TestIdentifier node) {
        startedAt = System.nanoTime();
        hadBroker = Cluster.isAnyRunning();
        method(node).ifPresent(method -> Worker.test = ClassList.testName(type, method));
        if (node.isTest()) System.err.println("== " + Worker.test + " " + node.getDisplayName());
    }

    @Override
    public void executionSkipped(TestIdentifier node, String reason) {
        if (reason.startsWith(Variants.LISTED)) {
            report(node, Result.Outcome.LEFT_OUT, reason.substring(Variants.LISTED.length()));
        } else if (!reason.equals(Variants.TWIN)) {
            report(node, Result.Outcome.LEFT_OUT, SWITCHED_OFF + reason);
        }
        completeMethod(node);
    }

    @Override
    public void executionFinished(TestIdentifier node, TestExecutionResult result) {
        Throwable error = result.getThrowable().orElse(null);
        Optional<String> need = NotAvailable.causeOf(error);
        if (!FAULTS.isEmpty()) {
            fail(node, String.join("\n", FAULTS), error);
        } else if (error == null) {
            if (node.isTest()) pass(node);
        } else if (need.isPresent()) {
            report(node, Result.Outcome.LEFT_OUT, need.get());
        } else if (result.getStatus() == TestExecutionResult.Status.ABORTED) {
            report(node, Result.Outcome.LEFT_OUT, SWITCHED_OFF + error.getMessage());
        } else {
            fail(node, error.toString(), error);
        }
        FAULTS.clear();
        REMARKS.clear();
        completeMethod(node);
    }

    /** Some classes also have unit tests. Their success says nothing about Chronik, so it is not counted. */
    private void pass(TestIdentifier node) {
        if (hadBroker || Worker.SERVER.equals(Options.KAFKA)) {
            report(node, Result.Outcome.PASSED, String.join("; ", new LinkedHashSet<>(REMARKS)));
        } else {
            report(node, Result.Outcome.LEFT_OUT, "not about the broker: The test passes without any broker.");
        }
    }

    private void fail(TestIdentifier node, String text, Throwable error) {
        StringWriter trace = new StringWriter().append("== " + node.getDisplayName() + "\n");
        FAULTS.forEach(fault -> trace.append(fault + "\n"));
        if (error != null) error.printStackTrace(new PrintWriter(trace));
        try {
            var file = Worker.LOGS.resolve(Worker.test + ".failure");
            Files.writeString(file, trace.toString(), StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        } catch (IOException writeError) {
            throw new UncheckedIOException(writeError);
        }
        report(node, Result.Outcome.FAILED, text);
    }

    private void report(TestIdentifier node, Result.Outcome outcome, String remark) {
        long seconds = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - startedAt);
        Optional<String> method = method(node);
        if (method.isPresent()) {
            reported.add(method.get());
            String variant = Variants.name(node.getUniqueId(), node.getDisplayName());
            String test = ClassList.testName(type, method.get());
            Worker.answer("result", new Result(outcome, test, variant, seconds, remark, node.getUniqueId()).line());
            return;
        }
        // What happens to a class counts for its methods that have not run. After all of them, it counts for the last.
        List<String> rest = methods.stream().filter(name -> !reported.contains(name)).toList();
        String variant = rest.isEmpty() ? "(after all tests of the class)" : "";
        for (String name : rest.isEmpty() ? List.of(methods.get(methods.size() - 1)) : rest) {
            String test = ClassList.testName(type, name);
            Worker.answer("result", new Result(outcome, test, variant, seconds, remark, "").line());
        }
    }

    private static void completeMethod(TestIdentifier node) {
        if (!Variants.isVariant(node.getUniqueId())) Worker.answer("complete", "");
    }
}
