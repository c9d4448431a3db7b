import java.io.IOException;
import java.time.Duration;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * Counts the values of `sales` per minute, exactly once, and writes only the final counts to `totals`. It runs until its input ends.
 * Argument: a file with the address, the login and the state directory.
 */
public final class FinalCount {
    public static void main(String[] arguments) throws IOException {
        var config = Utils.loadProps(arguments[0]);
        config.put("application.id", "counter");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("producer.transaction.timeout.ms", 120_000);
        // Streams does not leave its group, so the move waits for the end of this session.
        config.put("session.timeout.ms", 6000);
        config.put("heartbeat.interval.ms", 500);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);

        var builder = new StreamsBuilder();
        builder.<String, String>stream("sales")
            .groupBy((key, product) -> product, Grouped.with("products", Serdes.String(), Serdes.String()))
            .windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofMinutes(1)))
            .count()
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream()
            .map((window, count) -> KeyValue.pair(window.key(), window.key() + "=" + count))
            .to("totals");

        try (var streams = new KafkaStreams(builder.build(), config)) {
            streams.start();
            System.in.readAllBytes();
        }
    }
}
