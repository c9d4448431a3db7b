import java.util.HashSet;
import java.util.Properties;
import java.util.Scanner;
import java.util.Set;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;

/**
 * Copies `orders` to `copies`, exactly once. After its first copy of each record it waits for a line of input, inside the
 * transaction. A record with the value `twice` gets a second copy after that. Arguments: address, state directory.
 */
public class PausingCopy {
    private static final Scanner INPUT = new Scanner(System.in);
    private static final Set<String> PAUSED = new HashSet<>();

    public static void main(String[] arguments) {
        var config = new Properties();
        config.put("application.id", "copier");
        config.put("bootstrap.servers", arguments[0]);
        config.put("state.dir", arguments[1]);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("producer.transaction.timeout.ms", 5_000);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);

        var builder = new StreamsBuilder();
        builder.<String, String>stream("orders").process(Copier::new).to("copies");
        var streams = new KafkaStreams(builder.build(), config);
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }

    private static class Copier extends ContextualProcessor<String, String, String, String> {
        @Override
        public void process(Record<String, String> record) {
            context().forward(record);
            if (PAUSED.add(record.key())) {
                INPUT.nextLine();
            }
            if (record.value().equals("twice")) {
                context().forward(record);
            }
        }
    }
}
