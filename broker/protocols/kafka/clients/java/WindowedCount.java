import java.time.Duration;
import java.util.Properties;
import java.util.Scanner;
import java.util.TreeMap;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Counts the values of `orders` per minute, and writes the counts to `counts`. Each line of input is an interactive query.
 * Arguments: address, processing guarantee, state directory.
 */
public class WindowedCount {
    public static void main(String[] arguments) {
        var config = new Properties();
        config.put("application.id", "counter");
        config.put("bootstrap.servers", arguments[0]);
        config.put("processing.guarantee", arguments[1]);
        config.put("state.dir", arguments[2]);
        config.put("commit.interval.ms", 200);
        config.put("producer.transaction.timeout.ms", 120_000);
        // Streams does not leave its group. A static member can start again without waiting for its old session to end.
        config.put("main.consumer.group.instance.id", "counter-1");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);

        var builder = new StreamsBuilder();
        builder.<String, String>stream("orders")
            .groupBy((key, product) -> product)
            .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), Duration.ofHours(1)))
            .count(Materialized.as("per-minute"))
            .toStream()
            .map((window, count) -> KeyValue.pair(name(window), count.toString()))
            .to("counts");

        try (var streams = new KafkaStreams(builder.build(), config)) {
            streams.start();
            for (var input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
                System.out.println(query(streams));
            }
        }
    }

    private static String query(KafkaStreams streams) {
        var store = StoreQueryParameters.fromNameAndType("per-minute", QueryableStoreTypes.<String, Long>windowStore());
        try (var windows = streams.store(store).all()) {
            var counts = new TreeMap<String, Long>();
            windows.forEachRemaining(entry -> counts.put(name(entry.key), entry.value));
            return counts.toString();
        } catch (InvalidStateStoreException notReady) {
            return streams.state().toString();
        }
    }

    private static String name(Windowed<String> window) {
        return window.key() + "@" + window.window().start();
    }
}
