// Starts a worker's JVM, gives it commands, and ends it together with its brokers. Worker.java describes the commands.
//
// A worker runs many jobs, because a new JVM needs several seconds of processor time before its first test.

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

final class WorkerProcess implements AutoCloseable {
    static final int PORTS = 200;
    private static final int MAX_SILENCE_MINUTES = 15;
    /** The tests are short and mostly wait, so the JVM compiles and checks little, and has the simplest collector. */
    private static final List<String> FLAGS = List.of(
        "-Xmx1g", "-Xmn128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=160m",
        "-XX:MetaspaceSize=256m", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
        "-XX:-UsePerfData", "-Djava.net.preferIPv4Stack=true", "-Dlog4j2.disableJmx=true",
        "-Dkeystore.pkcs12.keyPbeIterationCount=10", "-Dkeystore.pkcs12.certPbeIterationCount=10",
        "-Dkeystore.pkcs12.macIterationCount=10",
        "--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED",
        "--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED");
    private static final Set<WorkerProcess> RUNNING = ConcurrentHashMap.newKeySet();
    private static volatile boolean isInterrupted;

    private final String classPath;
    private final Path scratch;
    private final Path log;
    private final Process process;
    private final PrintStream commands;
    private final BufferedReader answers;
    private final Set<ProcessHandle> brokers = ConcurrentHashMap.newKeySet();
    private final Set<String> classesRun = new HashSet<>();
    private boolean isUsable = true;

    WorkerProcess(Options options, String classPath, int slot) throws IOException {
        this.classPath = classPath;
        scratch = Files.createTempDirectory(options.scratch, "kafka-tests-");
        log = options.logs.resolve("worker-" + slot + ".log");
        Path jars = options.home.resolve(classPath);
        List<String> line = new ArrayList<>(List.of(System.getProperty("java.home") + "/bin/java"));
        line.addAll(FLAGS);
        try (var agents = Files.newDirectoryStream(jars, "byte-buddy-agent-*.jar")) {
            line.add("-javaagent:" + agents.iterator().next());
        }
        line.addAll(List.of(
            "-Djava.io.tmpdir=" + scratch,
            "-Dlog4j2.configurationFile=" + options.sources.resolve("log4j2.properties"),
            "-Dsuite.server=" + options.server,
            "-Dsuite.command=" + options.command,
            "-Dsuite.sources=" + options.sources,
            "-Dsuite.logs=" + options.logs,
            "-Dsuite.first.port=" + (options.firstPort + slot * PORTS),
            "-Dsuite.runs.left.out=" + options.runsLeftOut,
            "-Dsuite.keeps.going=" + options.keepsGoing,
            "-cp", options.home.resolve("classes") + ":" + options.sources + ":" + jars + "/*", "Worker"));
        var errors = ProcessBuilder.Redirect.appendTo(log.toFile());
        process = new ProcessBuilder(line).directory(scratch.toFile()).redirectError(errors).start();
        commands = new PrintStream(process.getOutputStream(), true);
        answers = process.inputReader();
        RUNNING.add(this);
    }

    /** A job for each test method of this class. */
    List<Job> list(String type) throws IOException {
        commands.println("list\t" + type);
        String[] answer = nextAnswer();
        if (answer == null) throw new IOException("the tests of " + type + " cannot be listed, see " + log);
        boolean sharesCluster = answer[0].equals("shared");
        List<String> methods = List.of(answer[1].split(" "));
        return methods.stream().map(name -> new Job(classPath, type, List.of(name), sharesCluster, 1, null)).toList();
    }

    /** A shared cluster is in a static field, and cannot start twice in one JVM. */
    boolean canRun(Job job) {
        boolean repeats = job.sharesCluster() && classesRun.contains(job.type());
        return isUsable && !repeats && job.classPath().equals(classPath);
    }

    /** Runs the job, and adds at least one result for each of its methods. */
    void run(Job job, Results results) throws IOException {
        classesRun.add(job.type());
        String junitId = job.failure() == null ? "" : job.failure().junitId();
        commands.println(String.join("\t", "run", job.type(), String.join(" ", job.methods()), junitId));
        Set<String> missing = new HashSet<>();
        job.methods().forEach(method -> missing.add(ClassList.testName(job.type(), method)));
        List<Result> variants = new ArrayList<>();
        String[] answer;
        while ((answer = nextAnswer()) != null && !answer[0].equals("end")) {
            switch (answer[0]) {
                case "broker" -> ProcessHandle.of(Long.parseLong(answer[1])).ifPresent(brokers::add);
                case "result" -> variants.add(job.label(Result.parse(answer[1])));
                case "complete" -> {
                    variants.forEach(result -> missing.remove(result.test()));
                    results.add(variants);
                    variants.clear();
                }
                default -> throw new IOException("a worker answered " + answer[0]);
            }
        }
        isUsable = answer != null && answer[1].equals("clean");
        brokers.removeIf(broker -> !broker.isAlive());
        // The JVM is about to end, and the unfinished tests must not count as failed.
        while (isInterrupted) LockSupport.park();
        for (String test : missing) {
            variants.add(job.label(Result.of(test, Result.Outcome.FAILED, "the worker gave no result, see " + log)));
        }
        results.add(variants);
    }

    /** The kind of the next answer and its text, or null if the worker has ended. A silent worker is ended. */
    private String[] nextAnswer() {
        var answered = new CompletableFuture<Boolean>().completeOnTimeout(false, MAX_SILENCE_MINUTES, TimeUnit.MINUTES);
        answered.thenAccept(inTime -> {
            if (!inTime) close();
        });
        try {
            for (String line = answers.readLine(); line != null; line = answers.readLine()) {
                // The JVM and native libraries can write to the same pipe.
                if (line.startsWith(Worker.ANSWER)) return line.substring(Worker.ANSWER.length()).split("\t", 2);
            }
            return null;
        } catch (IOException closed) {
            return null;
        } finally {
            answered.complete(true);
        }
    }

    @Override
    public synchronized void close() {
        if (!RUNNING.contains(this)) return;
        process.descendants().forEach(brokers::add);
        process.destroyForcibly().onExit().join();
        brokers.forEach(ProcessHandle::destroyForcibly);
        try (var files = Files.walk(scratch)) {
            files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
        } catch (IOException | UncheckedIOException error) {
            System.err.println(scratch + " was not removed: " + error);
        }
        RUNNING.remove(this);
    }

    /** Ends all workers. The tests that they were running get no result, so they run again in a continued run. */
    static void endAll() {
        isInterrupted = true;
        RUNNING.forEach(WorkerProcess::close);
    }
}
