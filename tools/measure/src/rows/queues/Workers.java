import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.config.Configurator;

/**
 * The share consumers of `cargo xtask measure queues`. Each line of the standard input is a command:
 *
 * <pre>
 * join BOOTSTRAP TOPIC CONSUMERS WORK_MS POLL_RECORDS ACQUIRE_MODE FAILING_PERCENT
 *         starts a new group at the topic's beginning
 * hold    adds a consumer that keeps one record
 * count   only asks for the answer
 * leave   closes all consumers
 * </pre>
 *
 * The answer is the group's tally in JSON. Any error ends the program.
 */
public final class Workers {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final long JOIN_SECONDS_MAX = 90;
    /** The consumers' fetch.max.bytes. With the default of 50 MiB, Kafka serves a long backlog much more slowly. */
    private static final int FETCH_BYTES = 1 << 20;

    private final String bootstrap;
    private final String topic;
    private final int failingPercent;
    private final String group = UUID.randomUUID().toString();
    private final List<Thread> threads = new ArrayList<>();
    private volatile boolean isOver;

    private long records;
    private long refusals;
    private long lastNs;
    private long longestPauseNs;

    private Workers(String[] words) throws Exception {
        bootstrap = words[1];
        topic = words[2];
        failingPercent = Integer.parseInt(words[7]);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            var earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
            var changes = List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET));
            var resource = new ConfigResource(ConfigResource.Type.GROUP, group);
            admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
        }
        join(Integer.parseInt(words[3]), Duration.ofMillis(Long.parseLong(words[4])), words[5], words[6]);
    }

    public static void main(String[] arguments) throws Exception {
        Configurator.setRootLevel(Level.ERROR);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var commands = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        Workers workers = null;
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "join" -> workers = new Workers(words);
                case "hold" -> workers.join(1, Duration.ofDays(1), "1", "record_limit");
                case "count" -> { }
                case "leave" -> workers.leave();
                default -> throw new IllegalArgumentException(line);
            }
            System.out.println(workers.tally());
        }
    }

    /** Returns when each new consumer has got records. */
    private void join(int consumers, Duration work, String pollRecords, String acquireMode) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", group, "enable.metrics.push", false,
            "share.acknowledgement.mode", failingPercent == 0 ? "implicit" : "explicit",
            "max.poll.records", pollRecords, "share.acquire.mode", acquireMode, "fetch.max.bytes", FETCH_BYTES);
        var joining = new CountDownLatch(consumers);
        for (int number = 0; number < consumers; number++) {
            var thread = new Thread(() -> consume(settings, work.toNanos(), joining));
            threads.add(thread);
            thread.start();
        }
        if (!joining.await(JOIN_SECONDS_MAX, TimeUnit.SECONDS)) {
            throw new TimeoutException(joining.getCount() + " consumers got no record");
        }
    }

    private void consume(Map<String, Object> settings, long workNs, CountDownLatch joining) {
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaShareConsumer<>(settings, bytes, bytes)) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> noteAnswer(error));
            consumer.subscribe(List.of(topic));
            for (boolean isNew = true; !isOver; ) {
                int count = poll(consumer);
                if (count == 0) {
                    continue;
                }
                if (isNew) {
                    joining.countDown();
                    isNew = false;
                }
                process(count, workNs);
                if (joining.getCount() > 0) {
                    // The first consumers must leave the backlog for the measurement.
                    LockSupport.parkNanos(POLL.toNanos());
                }
            }
        }
    }

    /** Polls once, releases the failing records and accepts the others. Returns the number of accepted records. */
    private int poll(KafkaShareConsumer<byte[], byte[]> consumer) {
        var polled = consumer.poll(POLL);
        if (failingPercent == 0) {
            return polled.count();
        }
        int accepted = 0;
        for (var job : polled) {
            boolean fails = job.offset() % 100 < failingPercent;
            consumer.acknowledge(job, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
            accepted += fails ? 0 : 1;
        }
        return accepted;
    }

    /** Waits workNs for each polled record. All deadlines count from the poll, so that late wake-ups do not add up. */
    private void process(int count, long workNs) {
        long polledNs = System.nanoTime();
        int step = workNs == 0 ? count : 1;
        for (int done = step; done <= count; done += step) {
            for (long dueNs = polledNs + done * workNs; !isOver && System.nanoTime() < dueNs; ) {
                LockSupport.parkNanos(dueNs - System.nanoTime());
            }
            noteRecords(step);
        }
    }

    private void leave() throws InterruptedException {
        isOver = true;
        threads.forEach(LockSupport::unpark);
        for (Thread thread : threads) {
            thread.join();
        }
    }

    private synchronized void noteRecords(int count) {
        long nowNs = System.nanoTime();
        longestPauseNs = records == 0 ? 0 : Math.max(longestPauseNs, nowNs - lastNs);
        lastNs = nowNs;
        records += count;
    }

    private synchronized void noteAnswer(Exception error) {
        refusals += error == null ? 0 : 1;
    }

    private synchronized String tally() {
        return List.of(System.nanoTime() / 1e9, records, refusals, longestPauseNs / 1e6).toString();
    }
}
