import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;

/**
 * Runs the job of CopyExactlyOnce until the file "stop" appears in its folder, and then does what `flink stop` does.
 * The next run goes on from that savepoint. Arguments: the brokers, the name, the folder, the sink's uid.
 */
public final class CopyToSavepoint {
    public static void main(String[] arguments) throws Exception {
        Path folder = Path.of(arguments[2]);
        Path savepoint = folder.resolve("savepoint");
        Configuration settings = new Configuration();
        settings.set(RestartStrategyOptions.RESTART_STRATEGY, "none");
        if (Files.exists(savepoint)) {
            settings.set(StateRecoveryOptions.SAVEPOINT_PATH, Files.readString(savepoint));
            settings.set(StateRecoveryOptions.SAVEPOINT_IGNORE_UNCLAIMED_STATE, true);
        }
        JobClient job = CopyExactlyOnce.job(arguments[0], arguments[1], arguments[3], settings).executeAsync();
        var result = job.getJobExecutionResult();
        while (!Files.deleteIfExists(folder.resolve("stop"))) {
            // Throws if the job has failed.
            result.getNow(null);
            Thread.sleep(100);
        }
        Files.writeString(savepoint, job.stopWithSavepoint(false, folder.toUri().toString(), SavepointFormatType.CANONICAL).get());
        result.get();
        System.exit(0);
    }
}
