import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.config.Configurator;

/**
 * The Java clients of `cargo xtask measure transactions`. Each line of the standard input starts a load:
 *
 * <pre>
 * transact BOOTSTRAP TOPIC PARTITIONS RECORD_BYTES PRODUCERS RECORDS_IN_A_TRANSACTION
 * tail     BOOTSTRAP TOPIC PARTITIONS RECORD_BYTES RECORDS_PER_SECOND
 * </pre>
 *
 * The answer is "running". The next line stops the load, and is answered with its steps in JSON. Any error ends the
 * program.
 */
public final class Loads {
    private static final BufferedReader COMMANDS = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    private static final Duration LIMIT = Duration.ofSeconds(90);

    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final int recordBytes;
    private volatile boolean isOver;

    private record Step(long begunUs, long flushedUs, long endedUs) {
        @Override
        public String toString() {
            return "[" + begunUs + "," + flushedUs + "," + endedUs + "]";
        }
    }

    private Loads(String[] words) {
        bootstrap = words[1];
        topic = words[2];
        partitions = Integer.parseInt(words[3]);
        recordBytes = Integer.parseInt(words[4]);
    }

    public static void main(String[] arguments) throws Exception {
        // The producer warns of each retry, and Kafka asks for many when a transaction follows another at once.
        Configurator.setRootLevel(Level.ERROR);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        for (String line = COMMANDS.readLine(); line != null; line = COMMANDS.readLine()) {
            String[] words = line.split(" ");
            System.out.println(switch (words[0]) {
                case "transact" -> new Loads(words).transact(Integer.parseInt(words[5]), Integer.parseInt(words[6]));
                case "tail" -> List.of(new Loads(words).tail(Integer.parseInt(words[5])));
                default -> throw new IllegalArgumentException(line);
            });
        }
    }

    /** Returns the transactions of each producer. */
    private List<List<Step>> transact(int producers, int records) throws Exception {
        CountDownLatch starting = new CountDownLatch(producers);
        List<Future<List<Step>>> threads =
            IntStream.range(0, producers).mapToObj(number -> spawn(() -> commit(number, records, starting))).toList();
        runUntilStopped(starting);
        List<List<Step>> steps = new ArrayList<>();
        for (Future<List<Step>> thread : threads) {
            steps.add(thread.get());
        }
        return steps;
    }

    private List<Step> commit(int number, int records, CountDownLatch starting) {
        List<Step> steps = new ArrayList<>();
        try (KafkaProducer<String, String> producer = producer("transactional.id", topic + "-" + number)) {
            producer.initTransactions();
            while (!isOver) {
                long begunUs = nowUs();
                producer.beginTransaction();
                for (int record = steps.size() * records; record < (steps.size() + 1) * records; record++) {
                    producer.send(newRecord((number + record % 2) % partitions, number + " " + record));
                }
                producer.flush();
                long flushedUs = nowUs();
                producer.commitTransaction();
                steps.add(new Step(begunUs, flushedUs, nowUs()));
                if (steps.size() == 1) {
                    starting.countDown();
                }
            }
        }
        return steps;
    }

    /** Writes to partition 0, and consumes all partitions. Returns a step for each record. */
    private List<Step> tail(int rate) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "enable.metrics.push", false);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var all = IntStream.range(0, partitions).mapToObj(index -> new TopicPartition(topic, index)).toList();
            consumer.assign(all);
            all.forEach(partition -> consumer.position(partition, LIMIT));
            CountDownLatch starting = new CountDownLatch(1);
            Future<Integer> sent = spawn(() -> produce(rate));
            Future<List<Step>> received = spawn(() -> consume(consumer, sent, starting));
            runUntilStopped(starting);
            return received.get();
        }
    }

    private int produce(int rate) throws Exception {
        try (KafkaProducer<String, String> producer = producer("linger.ms", "0")) {
            // The schedule begins when the producer is connected.
            producer.send(newRecord(0, Long.toString(nowUs()))).get();
            int sent = 1;
            for (long firstUs = nowUs(); !isOver; sent++) {
                long dueUs = firstUs + sent * 1_000_000L / rate;
                while (nowUs() < dueUs) {
                    LockSupport.parkNanos((dueUs - nowUs()) * 1_000);
                }
                producer.send(newRecord(0, Long.toString(dueUs)));
            }
            return sent;
        }
    }

    private List<Step> consume(KafkaConsumer<String, String> consumer, Future<Integer> sent, CountDownLatch starting)
        throws Exception {
        List<Step> steps = new ArrayList<>();
        for (Instant last = Instant.now(); !sent.isDone() || steps.size() < sent.get(); ) {
            for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                long dueUs = Long.parseLong(record.value().trim());
                steps.add(new Step(dueUs, dueUs, nowUs()));
                last = Instant.now();
                starting.countDown();
            }
            if (Instant.now().isAfter(last.plus(LIMIT))) {
                throw new IllegalStateException("the consumer got nothing after " + steps.size() + " records");
            }
        }
        return steps;
    }

    private void runUntilStopped(CountDownLatch starting) throws InterruptedException, IOException {
        starting.await();
        System.out.println("running");
        COMMANDS.readLine();
        isOver = true;
    }

    private KafkaProducer<String, String> producer(String setting, String value) {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", bootstrap, "enable.metrics.push", false, setting, value);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private ProducerRecord<String, String> newRecord(int partition, String text) {
        return new ProducerRecord<>(topic, partition, null, text + " ".repeat(recordBytes - text.length()));
    }

    private static long nowUs() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private static <T> Future<T> spawn(Callable<T> work) {
        FutureTask<T> task = new FutureTask<>(work) {
            @Override
            protected void setException(Throwable error) {
                fail(error);
            }
        };
        new Thread(task).start();
        return task;
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }
}
