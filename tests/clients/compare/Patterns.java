import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java patterns of `cargo xtask compare`. They make the calls of the frameworks with plain clients.
 * tools/clients/src/compare/program.rs describes the input and output.
 */
public final class Patterns {
    private static final Duration POLL = Duration.ofMillis(100);

    private final String bootstrap;
    private final String group;
    private final String input;
    private final String output;
    private final int records;

    private int handled;
    private long firstNs;
    private long lastNs;

    private Patterns(String[] words) {
        bootstrap = words[1];
        group = words[2];
        input = group + "-in";
        output = group + "-out";
        records = Integer.parseInt(words[3]);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> check(error));
        var commands = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            var run = new Patterns(words);
            switch (words[0]) {
                case "spring-send-and-wait" -> run.sendAndWait();
                case "spring-listener" -> run.commitEachPoll();
                case "spring-transactions" -> run.copyInTransactions(1, 5);
                case "streams-exactly-once" -> run.copyInTransactions(1000, 100);
                case "streams-new-topics" -> run.useNewTopics();
                case "connect-source" -> run.sendOneRequestAtATime();
                case "flink-checkpoints" -> run.copyWithCheckpoints();
                case "share-failing-jobs" -> run.workWithFailures();
                default -> throw new IllegalArgumentException(line);
            }
            System.out.println(run.handled + " " + (run.lastNs - run.firstNs) / 1_000_000);
        }
    }

    private void sendAndWait() throws Exception {
        try (var producer = producer(Map.of())) {
            for (int number = 0; number < records; number++) {
                producer.send(numbered(output, number)).get();
                note(1);
            }
        }
    }

    private void commitEachPoll() {
        try (var consumer = consumer(Map.of())) {
            consumer.subscribe(List.of(input));
            while (!isDone()) {
                int count = next(consumer).count();
                consumer.commitSync();
                note(count);
            }
        }
    }

    private void copyInTransactions(int recordsEach, int lingerMs) {
        try (var consumer = consumer(Map.of("isolation.level", "read_committed", "max.poll.records", recordsEach));
                var producer = producer(Map.of("transactional.id", group, "linger.ms", lingerMs))) {
            producer.initTransactions();
            consumer.subscribe(List.of(input));
            while (!isDone()) {
                var polled = next(consumer);
                producer.beginTransaction();
                polled.forEach(record -> producer.send(copy(record)));
                producer.sendOffsetsToTransaction(polled.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
                note(polled.count());
            }
        }
    }

    /** Streams creates a changelog for each store when it starts, looks for records to restore, and then writes. */
    private void useNewTopics() throws Exception {
        var topics = Stream.of("a", "b", "c", "d")
            .map(store -> new NewTopic(group + "-" + store, Optional.of(12), Optional.empty()))
            .map(topic -> topic.configs(Map.of("cleanup.policy", "compact")))
            .toList();
        try (var admin = Admin.create(settings(Map.of()));
                var restorer = consumer(Map.of("allow.auto.create.topics", false));
                var producer = producer(Map.of("linger.ms", 100))) {
            admin.createTopics(topics).all().get();
            restorer.endOffsets(topics.stream().flatMap(Patterns::partitions).toList());
            for (int number = 0; number < records; number++) {
                send(producer, numbered(topics.get(number % topics.size()).name(), number));
            }
        }
    }

    private void sendOneRequestAtATime() {
        try (var producer = producer(Map.of("enable.idempotence", false, "max.in.flight.requests.per.connection", 1))) {
            for (int number = 0; number < records; number++) {
                send(producer, numbered(output, number));
            }
        }
    }

    /** Flink's source joins no group, and its sink takes a new transactional id for each checkpoint. */
    private void copyWithCheckpoints() {
        try (var consumer = consumer(Map.of())) {
            var partitions = consumer.partitionsFor(input).stream();
            consumer.assign(partitions.map(partition -> new TopicPartition(input, partition.partition())).toList());
            for (int checkpoint = 0; !isDone(); checkpoint++) {
                var polled = next(consumer);
                try (var producer = producer(Map.of("transactional.id", group + "-" + checkpoint))) {
                    producer.initTransactions();
                    producer.beginTransaction();
                    polled.forEach(record -> producer.send(copy(record)));
                    producer.commitTransaction();
                }
                consumer.commitAsync((offsets, error) -> check(error));
                note(polled.count());
            }
        }
    }

    /**
     * One job in a hundred succeeds only at its last delivery. The group has one member, because the client itself fails
     * the acknowledgements of a partition that another member takes.
     */
    private void workWithFailures() {
        var settings = settings(Map.of("group.id", group, "share.acknowledgement.mode", "explicit"));
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> check(error));
            consumer.subscribe(List.of(input));
            while (!isDone()) {
                for (var job : consumer.poll(POLL)) {
                    boolean fails = job.key().endsWith("00") && job.deliveryCount().orElseThrow() < 5;
                    consumer.acknowledge(job, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                    note(fails ? 0 : 1);
                }
            }
        }
    }

    private Map<String, Object> settings(Map<String, Object> own) {
        var settings = new HashMap<>(own);
        settings.put("bootstrap.servers", bootstrap);
        return settings;
    }

    private KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(Map<String, Object> own) {
        var settings = settings(own);
        settings.putAll(Map.of("group.id", group, "enable.auto.commit", false, "auto.offset.reset", "earliest"));
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private void send(KafkaProducer<String, String> producer, ProducerRecord<String, String> record) {
        producer.send(record, (metadata, error) -> {
            check(error);
            note(1);
        });
    }

    private ProducerRecord<String, String> copy(ConsumerRecord<String, String> record) {
        return new ProducerRecord<>(output, record.key(), record.value());
    }

    private synchronized void note(int count) {
        lastNs = System.nanoTime();
        firstNs = handled == 0 ? lastNs : firstNs;
        handled += count;
    }

    private synchronized boolean isDone() {
        return handled >= records;
    }

    private static ProducerRecord<String, String> numbered(String topic, int number) {
        return new ProducerRecord<>(topic, Integer.toString(number), "x".repeat(100));
    }

    private static Stream<TopicPartition> partitions(NewTopic topic) {
        return IntStream.range(0, topic.numPartitions()).mapToObj(index -> new TopicPartition(topic.name(), index));
    }

    private static ConsumerRecords<String, String> next(KafkaConsumer<String, String> consumer) {
        return Stream.generate(() -> consumer.poll(POLL)).filter(polled -> !polled.isEmpty()).findFirst().orElseThrow();
    }

    /** The clients would only log an exception that a callback throws. */
    private static void check(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
