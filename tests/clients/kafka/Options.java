// The command line of the suite. `cargo xtask clients --only kafka` installs the suite, gives the first five flags,
// and passes on what follows `--`. A later flag overrides an earlier one.

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Iterator;
import java.util.List;
import java.util.regex.Pattern;

final class Options {
    private static final String USAGE = """
        java -cp HOME/classes Suite --home HOME --sources DIR --server PATH --command PATH --logs DIR [FLAG...]

          --home DIR       Has the compiled suite in classes/, and the jars in newer/ and older/.
          --sources DIR    The folder tests/clients/kafka.
          --server PATH    The program chronik-server. The word "kafka" runs the tests with Kafka's own brokers
                           instead, to judge a failure. The list of left-out tests does not apply then.
          --command PATH   The program chronik.
          --logs DIR       Gets the logs, the stack traces of failures, and verdicts.tsv.
          --results FILE   Gets each result at once. The default is results.tsv among the logs.
          --continue       Continues an interrupted run: a test that has a result does not run again. Without this
                           flag, the results of the selected tests are dropped first, and the others stay.
          --tests REGEX    Selects among names such as clients.consumer.ShareConsumerTest.testPollNoSubscribeFails.
          --rounds N       Runs each test N times.
          --once           Does not run a failed test again alone.
          --left-out       Also runs the tests of left-out.txt.
          --keep-going     Goes on after a failed assertEquals, and lists all unequal values. The test still fails.
          --jobs N         Runs N tests at a time. The default is 4 for each processor, since tests mostly wait.
          --scratch DIR    Holds the brokers' data. The default is /dev/shm if it has room.
          --first-port N   Each job takes 200 ports from this one on. The default is 24000.
        """;
    static final String KAFKA = "kafka";

    Path home;
    Path sources;
    String server;
    Path command;
    Path logs;
    Path results;
    Pattern tests = Pattern.compile("");
    boolean continues;
    int rounds = 1;
    boolean triesAlone = true;
    boolean runsLeftOut;
    boolean keepsGoing;
    int jobs = Math.min(4 * Runtime.getRuntime().availableProcessors(), 16);
    Path scratch;
    int firstPort = 24_000;

    Options(String[] arguments) throws IOException {
        for (Iterator<String> words = List.of(arguments).iterator(); words.hasNext(); ) {
            switch (words.next()) {
                case "--home" -> home = path(words);
                case "--sources" -> sources = path(words);
                case "--server" -> server = value(words);
                case "--command" -> command = path(words);
                case "--logs" -> logs = path(words);
                case "--results" -> results = path(words);
                case "--tests" -> tests = Pattern.compile(value(words));
                case "--continue" -> continues = true;
                case "--rounds" -> rounds = Integer.parseInt(value(words));
                case "--once" -> triesAlone = false;
                case "--left-out" -> runsLeftOut = true;
                case "--keep-going" -> keepsGoing = true;
                case "--jobs" -> jobs = Integer.parseInt(value(words));
                case "--scratch" -> scratch = path(words);
                case "--first-port" -> firstPort = Integer.parseInt(value(words));
                default -> exitWithUsage();
            }
        }
        if (home == null || sources == null || server == null || command == null || logs == null) exitWithUsage();
        if (results == null) results = logs.resolve("results.tsv");
        if (scratch == null) scratch = defaultScratch();
        if (server.equals(KAFKA)) runsLeftOut = true;
        else server = Path.of(server).toAbsolutePath().toString();
    }

    /** The tests load native libraries from their temporary files, so the folder must allow programs. */
    private static Path defaultScratch() throws IOException {
        Path memory = Path.of("/dev/shm");
        Path disk = Path.of(System.getProperty("java.io.tmpdir"));
        if (!Files.isWritable(memory) || memory.toFile().getUsableSpace() < 4L << 30) return disk;
        Path probe = Files.createTempFile(memory, "kafka-tests-", null);
        boolean allowsPrograms = probe.toFile().setExecutable(true) && Files.isExecutable(probe);
        Files.delete(probe);
        return allowsPrograms ? memory : disk;
    }

    private static String value(Iterator<String> words) {
        if (!words.hasNext()) exitWithUsage();
        return words.next();
    }

    private static Path path(Iterator<String> words) {
        return Path.of(value(words)).toAbsolutePath();
    }

    private static void exitWithUsage() {
        System.err.print(USAGE);
        System.exit(2);
    }
}
