import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A member of the classic group `billing`. ../README.md describes the arguments. */
public class Member implements ConsumerRebalanceListener {
    private static final Map<String, Class<?>> ASSIGNORS =
        Map.of("range", RangeAssignor.class, "cooperative-sticky", CooperativeStickyAssignor.class);

    public static void main(String[] arguments) {
        var config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("group.id", "billing");
        config.put("partition.assignment.strategy", ASSIGNORS.get(arguments[1]).getName());
        config.put("session.timeout.ms", arguments[2]);
        config.put("max.poll.interval.ms", 30_000);
        config.put("heartbeat.interval.ms", 500);
        config.put("auto.offset.reset", "earliest");
        if (arguments.length > 3) {
            config.put("group.instance.id", arguments[3]);
        }
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"), new Member());
            while (true) {
                consumer.poll(Duration.ofMillis(500)).forEach(record -> report("read", record.partition()));
            }
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(partition -> report("assigned", partition.partition()));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(partition -> report("revoked", partition.partition()));
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        partitions.forEach(partition -> report("lost", partition.partition()));
    }

    private static void report(String event, int partition) {
        System.out.println(System.currentTimeMillis() + " " + event + " " + partition);
    }
}
