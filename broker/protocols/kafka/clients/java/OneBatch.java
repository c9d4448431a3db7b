import java.util.ArrayList;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends its input to `orders` as one batch, and prints `ok` or the class of the error for each record. The key `-` means none.
 * Arguments: address, and further settings as NAME=VALUE.
 */
public class OneBatch {
    public static void main(String[] arguments) throws InterruptedException {
        var config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("linger.ms", 60_000);
        for (int index = 1; index < arguments.length; index++) {
            var setting = arguments[index].split("=");
            config.put(setting[0], setting[1]);
        }
        var results = new ArrayList<Future<RecordMetadata>>();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (var input = new Scanner(System.in); input.hasNext(); ) {
                var key = input.next();
                results.add(producer.send(new ProducerRecord<>("orders", 0, key.equals("-") ? null : key, input.next())));
            }
        }
        for (var result : results) {
            try {
                result.get();
                System.out.println("ok");
            } catch (ExecutionException error) {
                System.out.println(error.getCause().getClass().getSimpleName());
            }
        }
    }
}
