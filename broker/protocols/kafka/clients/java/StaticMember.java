import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A static member of the classic group `billing`, named as its topic. It prints each value. Arguments: address, topic. */
public class StaticMember {
    public static void main(String[] arguments) {
        var config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("group.id", "billing");
        config.put("group.instance.id", arguments[1]);
        config.put("session.timeout.ms", 600_000);
        config.put("heartbeat.interval.ms", 200);
        config.put("metadata.max.age.ms", 200);
        config.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> System.out.println(record.value()));
            }
        }
    }
}
