import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExternalizedCheckpointRetention;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copies the topic NAME-lines to NAME-copies in transactions. After a kill, it goes on from its newest checkpoint. */
public final class CopyExactlyOnce {
    public static void main(String[] arguments) throws Exception {
        Path checkpoints = Path.of(arguments[2]);
        Configuration settings = new Configuration();
        settings.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, checkpoints.toUri().toString());
        settings.set(CheckpointingOptions.EXTERNALIZED_CHECKPOINT_RETENTION, ExternalizedCheckpointRetention.RETAIN_ON_CANCELLATION);
        newest(checkpoints).ifPresent(folder -> settings.set(StateRecoveryOptions.SAVEPOINT_PATH, folder.toUri().toString()));
        job(arguments[0], arguments[1], "sink", settings).execute();
    }

    /** Flink finds the sink's state in a checkpoint or savepoint by its uid. */
    static StreamExecutionEnvironment job(String servers, String name, String sinkUid, Configuration settings) {
        KafkaSource<String> source = KafkaSource.<String>builder()
            .setBootstrapServers(servers)
            .setTopics(name + "-lines")
            .setGroupId(name)
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
            .setBootstrapServers(servers)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(name)
            // Flink asks for an hour, which is more than the brokers' default maximum.
            .setProperty("transaction.timeout.ms", "900000")
            .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                .setTopic(name + "-copies")
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .build();

        StreamExecutionEnvironment environment = StreamExecutionEnvironment.getExecutionEnvironment(settings);
        environment.setParallelism(2);
        environment.enableCheckpointing(500);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "lines").uid("source").sinkTo(sink).uid(sinkUid);
        return environment;
    }

    /** A checkpoint is complete when its folder JOB/chk-NUMBER has the file _metadata. The numbers go on from job to job. */
    private static Optional<Path> newest(Path checkpoints) throws IOException {
        try (Stream<Path> files = Files.walk(checkpoints)) {
            return files
                .filter(file -> file.endsWith("_metadata"))
                .map(Path::getParent)
                .max(Comparator.comparingLong(folder -> Long.parseLong(folder.getFileName().toString().replace("chk-", ""))));
        }
    }
}
