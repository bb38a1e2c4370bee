// Runs Apache Kafka's integration tests, with processes of chronik-server as their brokers. Options.java has the usage.
//
// This program chooses the tests, hands them to workers, and counts the results. A worker is a JVM that runs one test
// at a time, because many tests change what a whole JVM shares: its logins, its standard output or its static fields.
// Glue.java is where a worker changes Kafka's classes, and StandIns.java lists what that changes in the tests.
//
// A test that fails gets one more run, while nothing else runs. If it passes then, it is counted as "passed-alone".

import java.io.IOException;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executors;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

final class Suite {
    private static final String VERDICTS = "verdicts.tsv";
    /**
     * These tests send single records, and must be faster than their quota. Beside other tests they are too slow, with
     * Kafka's brokers too.
     */
    private static final Pattern RUN_ALONE = Pattern.compile("\\.(ClientId|UserClientId|User)QuotaTest$");

    private final Options options;
    private final Results results;
    private final LeftOutList leftOut;
    /** The selected test methods, whether they run or not. */
    private final List<Job> selected = new ArrayList<>();

    private Suite(Options options) throws IOException {
        this.options = options;
        results = new Results(options.results);
        leftOut = options.runsLeftOut ? LeftOutList.EMPTY : LeftOutList.read(options.sources);
    }

    public static void main(String[] arguments) throws Exception {
        Options options = new Options(arguments);
        Files.createDirectories(options.logs);
        Files.deleteIfExists(options.logs.resolve(VERDICTS));
        Runtime.getRuntime().addShutdownHook(new Thread(WorkerProcess::endAll));
        Suite suite = new Suite(options);
        suite.select();
        var byRunsAlone = suite.firstRuns().stream().collect(Collectors.partitioningBy(Suite::runsAlone));
        suite.run(byRunsAlone.get(false), options.jobs);
        suite.run(byRunsAlone.get(true), 1);
        if (options.triesAlone) suite.run(suite.secondRuns(), 1);
        System.exit(suite.conclude() ? 0 : 1);
    }

    private static boolean runsAlone(Job job) {
        return RUN_ALONE.matcher(job.type()).find();
    }

    /** Asks a worker of each class path for the test methods of its classes. */
    private void select() throws IOException {
        for (var classes : ClassList.read(options.sources).entrySet()) {
            try (WorkerProcess worker = new WorkerProcess(options, classes.getKey(), 0)) {
                for (String type : classes.getValue()) selected.addAll(worker.list(type));
            }
        }
        selected.removeIf(job -> !options.tests.matcher(job.test()).find());
        if (!options.continues) results.forget(selectedTests());
    }

    private Set<String> selectedTests() {
        return selected.stream().map(Job::test).collect(Collectors.toSet());
    }

    private List<Job> firstRuns() {
        List<Job> jobs = new ArrayList<>();
        for (Job job : selected) {
            if (leftOut.reason(job.test()).isPresent() || results.has(job.test())) continue;
            int last = jobs.size() - 1;
            if (job.sharesCluster() && last >= 0 && jobs.get(last).type().equals(job.type())) {
                jobs.set(last, jobs.get(last).with(job));
            } else {
                jobs.add(job);
            }
        }
        List<Job> rounds = new ArrayList<>();
        for (int round = 1; round <= options.rounds; round++) {
            for (Job job : jobs) rounds.add(job.inRound(round));
        }
        return rounds;
    }

    private List<Job> secondRuns() {
        List<Job> jobs = new ArrayList<>();
        for (Job job : selected) {
            for (Result result : results.of(job.test())) {
                if (verdict(result).outcome() == Result.Outcome.FAILED) jobs.add(job.after(result));
            }
        }
        return jobs;
    }

    private void run(List<Job> jobs, int workers) throws Exception {
        Queue<Job> waiting = new ConcurrentLinkedQueue<>(jobs);
        List<Callable<Void>> slots = new ArrayList<>();
        for (int number = 0; number < workers; number++) {
            int slot = number;
            slots.add(() -> work(waiting, slot));
        }
        var threads = Executors.newCachedThreadPool();
        try {
            for (var slot : threads.invokeAll(slots)) slot.get();
        } finally {
            threads.shutdown();
        }
    }

    private Void work(Queue<Job> waiting, int slot) throws IOException {
        WorkerProcess worker = null;
        for (Job job = waiting.poll(); job != null; job = waiting.poll()) {
            if (worker == null || !worker.canRun(job)) {
                if (worker != null) worker.close();
                worker = new WorkerProcess(options, job.classPath(), slot);
            }
            worker.run(job, results);
        }
        if (worker != null) worker.close();
        return null;
    }

    /** The list of left-out tests also applies to results that are older than its entry. */
    private Result verdict(Result result) {
        return leftOut.reason(result.name()).map(result::leftOut).orElse(result);
    }

    /** Writes the last result of each selected test to verdicts.tsv, and prints the counts. True if none failed. */
    private boolean conclude() throws IOException {
        List<Result> verdicts = new ArrayList<>();
        for (Job job : selected) {
            Optional<String> reason = leftOut.reason(job.test());
            if (reason.isPresent()) verdicts.add(Result.of(job.test(), Result.Outcome.LEFT_OUT, reason.get()));
            else results.of(job.test()).forEach(result -> verdicts.add(verdict(result)));
        }
        Files.write(options.logs.resolve(VERDICTS), verdicts.stream().map(Result::line).toList());
        Map<Result.Outcome, Integer> counts = new TreeMap<>();
        verdicts.forEach(verdict -> counts.merge(verdict.outcome(), 1, Integer::sum));
        counts.forEach((outcome, count) -> System.out.println(count + " " + outcome.word()));
        return !verdicts.isEmpty() && verdicts.stream().noneMatch(verdict -> verdict.outcome().isFailure());
    }
}
