import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The programs for kafka-clients. ../README.md describes the commands. */
public class Orders {
    private static final Scanner INPUT = new Scanner(System.in);
    private static String address;

    public static void main(String[] arguments) throws Exception {
        address = arguments[0];
        switch (arguments[1]) {
            case "produce" -> produce();
            case "consume" -> consume(Integer.parseInt(arguments[2]), arguments[3], arguments[4]);
            case "transact" -> transact();
        }
    }

    private static void produce() throws Exception {
        try (var producer = producer(Map.of("compression.type", "lz4"))) {
            while (INPUT.hasNext()) {
                var record = new ProducerRecord<>("orders", INPUT.next(), INPUT.next());
                record.headers().add("source", "shop".getBytes());
                producer.send(record).get();
            }
        }
    }

    private static void consume(int count, String protocol, String sessionMs) {
        var config = protocol.equals("classic") ? Map.of("session.timeout.ms", sessionMs) : Map.of("group.protocol", protocol);
        try (var consumer = consumer(config)) {
            consumer.subscribe(List.of("orders"));
            while (count > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.key() + " " + record.value());
                    count--;
                }
            }
            consumer.commitSync();
        }
    }

    private static void transact() throws InterruptedException {
        var group = consumer(Map.of()).groupMetadata();
        KafkaProducer<String, String> producer = null;
        while (INPUT.hasNext()) {
            try {
                switch (INPUT.next()) {
                    case "init" -> {
                        producer = producer(
                            Map.of("transactional.id", "shop", "transaction.timeout.ms", INPUT.next(), "compression.type", "zstd"));
                        producer.initTransactions();
                    }
                    case "begin" -> producer.beginTransaction();
                    case "send" -> producer.send(new ProducerRecord<>("orders", INPUT.next(), INPUT.next())).get();
                    case "offset" -> producer.sendOffsetsToTransaction(
                        Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(INPUT.nextLong())), group);
                    case "commit" -> producer.commitTransaction();
                    case "abort" -> producer.abortTransaction();
                }
                System.out.println("ok");
            } catch (KafkaException | ExecutionException error) {
                System.out.println("error " + error + " " + error.getCause());
            }
        }
    }

    private static KafkaProducer<String, String> producer(Map<String, String> settings) {
        var config = new HashMap<String, Object>(settings);
        config.put("bootstrap.servers", address);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    private static KafkaConsumer<String, String> consumer(Map<String, String> settings) {
        var config = new HashMap<String, Object>(settings);
        config.putAll(Map.of("bootstrap.servers", address, "group.id", "billing", "auto.offset.reset", "earliest"));
        config.put("isolation.level", "read_committed");
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }
}
