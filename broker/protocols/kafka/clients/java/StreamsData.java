import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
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
        Map<String, Object> config = Map.of("bootstrap.servers", address, "batch.size", 128 << 10, "linger.ms", 100);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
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
                    var checksum = new CRC32();
                    var text = columns.stream().map(column -> row.required(column).asText()).collect(Collectors.joining(" "));
                    checksum.update(text.getBytes(StandardCharsets.UTF_8));
                    rows += 1;
                    sum += checksum.getValue();
                }
            }
        }
        return rows + " " + sum;
    }
}
