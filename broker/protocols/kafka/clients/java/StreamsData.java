import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.SplittableRandom;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.zip.CRC32;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The input and output of bench_streams.py, on Kafka or Levada. Each line of input is a step, and gets one line as its result:
 *
 * <pre>
 * create ADDRESS TOPIC           with one partition
 * load ADDRESS TOPIC             sends the file TOPIC.txt, whose lines have a timestamp, a key and a value
 * visits ADDRESS TOPIC KEYS      sends a record for each random key, and then a second one for a key in 100; prints what
 *                                check must print for the key and the value of their counts
 * check ADDRESS TOPIC COLUMN...  prints the number of committed rows, and the sum of the checksums of these columns
 * </pre>
 */
public class StreamsData {
    private static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws IOException, InterruptedException, ExecutionException {
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            var words = List.of(input.nextLine().split(" "));
            System.out.println(switch (words.get(0)) {
                case "create" -> create(words.get(1), words.get(2));
                case "load" -> load(words.get(1), words.get(2));
                case "visits" -> visits(words.get(1), words.get(2), Integer.parseInt(words.get(3)));
                case "check" -> check(words.get(1), words.get(2), words.subList(3, words.size()));
                default -> throw new IllegalArgumentException("unknown step " + words);
            });
        }
    }

    private static String create(String address, String topic) throws InterruptedException, ExecutionException {
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
        }
        return "ok";
    }

    private static String load(String address, String topic) throws IOException, InterruptedException, ExecutionException {
        try (var producer = newProducer(address)) {
            var results = Files.readAllLines(Path.of(topic + ".txt")).stream()
                .map(line -> line.split(" ", 3))
                .map(words -> producer.send(new ProducerRecord<>(topic, 0, Long.valueOf(words[0]), words[1], words[2])))
                .toList();
            for (var result : results) {
                result.get();
            }
        }
        return "ok";
    }

    private static String visits(String address, String topic, int keys) throws ExecutionException {
        int records = keys + keys / 100;
        long sum = 0;
        var failure = new AtomicReference<Exception>();
        try (var producer = newProducer(address)) {
            for (int at = 0; at < records; at++) {
                // Two seeds never give the same first number.
                var random = new SplittableRandom(at < keys ? at : (at - keys) * 100);
                String key = HexFormat.of().toHexDigits(random.nextLong());
                var user = new UUID(random.nextLong(), random.nextLong());
                String value = "{\"user\":\"" + user + "\",\"shop\":\"shop-00\",\"time\":1700000000000,\"amount\":10000}";
                producer.send(new ProducerRecord<>(topic, 0, key, value), (stored, error) -> failure.compareAndSet(null, error));
                sum += checksum(key + (at < keys ? " 1" : " 2"));
            }
        }
        if (failure.get() != null) {
            throw new ExecutionException(failure.get());
        }
        return records + " " + sum;
    }

    private static String check(String address, String topic, List<String> columns)
            throws IOException, InterruptedException, ExecutionException {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "isolation.level", "read_committed", "fetch.max.wait.ms", 20);
        var partition = new TopicPartition(topic, 0);
        long rows = 0;
        long sum = 0;
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
                var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            // This end includes a transaction whose marker is not written yet.
            long end = admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition).get().offset();
            while (consumer.position(partition) < end) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    var row = JSON.readTree(record.value());
                    rows += 1;
                    sum += checksum(columns.stream().map(column -> row.required(column).asText()).collect(Collectors.joining(" ")));
                }
            }
        }
        return rows + " " + sum;
    }

    private static KafkaProducer<String, String> newProducer(String address) {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "batch.size", 128 << 10, "linger.ms", 100);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    private static long checksum(String text) {
        var checksum = new CRC32();
        checksum.update(text.getBytes(StandardCharsets.UTF_8));
        return checksum.getValue();
    }
}
