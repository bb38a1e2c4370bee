import java.util.Optional;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.replica.ClientMetadata;
import org.apache.kafka.common.replica.PartitionView;
import org.apache.kafka.common.replica.ReplicaSelector;
import org.apache.kafka.common.replica.ReplicaView;

/** Answers the copier's fetches of the compacted topic with no records, and with a follower that does not exist. */
public class Redirect implements ReplicaSelector {
    @Override
    public Optional<ReplicaView> select(TopicPartition partition, ClientMetadata client, PartitionView view) {
        if (!client.clientId().equals("chronik") || !partition.topic().equals("compacted")) {
            return Optional.of(view.leader());
        }
        return Optional.of(new ReplicaView.DefaultReplicaView(new Node(99, "127.0.0.1", 1), 0, 0));
    }
}
