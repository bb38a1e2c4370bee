import java.io.StringReader;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copies the topic "lines" to "copies", and fails once on the way. */
public final class CopyLines {
    public static void main(String[] arguments) throws Exception {
        String servers = arguments[0];
        Properties security = new Properties();
        security.load(new StringReader(System.getenv("JAVA_PROPERTIES")));
        KafkaSource<String> source = KafkaSource.<String>builder()
            .setBootstrapServers(servers)
            .setProperties(security)
            .setTopics("lines")
            .setGroupId("flink")
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
            .setBootstrapServers(servers)
            .setKafkaProducerConfig(security)
            .setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE)
            .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                .setTopic("copies")
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .build();

        StreamExecutionEnvironment environment = StreamExecutionEnvironment.getExecutionEnvironment();
        environment.setParallelism(2);
        environment.enableCheckpointing(500);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "lines").map(new FailOnce()).sinkTo(sink);
        environment.execute();
    }

    /** Passes everything on, but fails at the first record after a checkpoint: the job goes on from there. */
    private static final class FailOnce implements MapFunction<String, String>, CheckpointListener {
        // Static: the function of the restarted job is another object in the same process.
        private static volatile boolean hasCheckpoint = false;
        private static volatile boolean hasFailed = false;

        @Override
        public String map(String line) {
            if (hasCheckpoint && !hasFailed) {
                hasFailed = true;
                System.out.println("failing on purpose");
                throw new IllegalStateException("a failure on purpose");
            }
            return line;
        }

        @Override
        public void notifyCheckpointComplete(long checkpoint) {
            hasCheckpoint = true;
        }
    }
}
