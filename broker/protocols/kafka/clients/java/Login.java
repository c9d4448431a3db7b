import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The steps of a login for Java's client. ../README.md describes them. */
public class Login {
    private final Map<String, Object> config = new HashMap<>();
    private KafkaProducer<String, String> producer;

    public static void main(String[] arguments) throws InterruptedException {
        var steps = new Login();
        steps.config.put("bootstrap.servers", arguments[0]);
        steps.config.put("security.protocol", "SASL_SSL");
        steps.config.put("ssl.truststore.type", "PEM");
        steps.config.put("ssl.truststore.location", arguments[1]);
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            System.out.println(switch (input.next()) {
                case "connect" -> steps.connect(input.next(), input.next(), input.next());
                case "send" -> steps.send(input.next(), input.next());
                case "read" -> steps.read(input.next());
                default -> String.valueOf(steps.metric("produce-throttle-time-max") > 0);
            });
        }
    }

    private String connect(String mechanism, String user, String password) {
        var module = switch (mechanism) {
            case "PLAIN" -> "plain.PlainLoginModule";
            case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule";
            default -> "scram.ScramLoginModule";
        };
        var jaas = "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";";
        config.put("sasl.mechanism", mechanism);
        config.put("sasl.jaas.config", jaas.formatted(module, user, password));
        config.compute("sasl.login.callback.handler.class", (key, old) -> mechanism.equals("OAUTHBEARER") ? Bearer.class : null);
        if (producer != null) {
            producer.close();
        }
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        return "ok";
    }

    private String send(String topic, String value) throws InterruptedException {
        var result = producer.send(new ProducerRecord<>(topic, value));
        // The client logs a failed login, and retries until the record times out.
        while (metric("failed-authentication-total") == 0) {
            try {
                result.get(100, TimeUnit.MILLISECONDS);
                return "ok";
            } catch (ExecutionException error) {
                return "error " + error.getCause();
            } catch (TimeoutException pending) {
                continue;
            }
        }
        return "error of the login";
    }

    private String read(String topic) {
        var own = new HashMap<>(config);
        own.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(own, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            return consumer.poll(Duration.ofMinutes(5)).iterator().next().value();
        }
    }

    private double metric(String name) {
        var found = producer.metrics().values().stream().filter(metric -> metric.metricName().name().equals(name));
        return (double) found.findFirst().orElseThrow().metricValue();
    }

    /** Sends the password as the token of OAUTHBEARER. Kafka's own handler accepts only JWTs. */
    public static class Bearer implements AuthenticateCallbackHandler {
        private String password;

        @Override
        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {
            password = (String) entries.get(0).getOptions().get("password");
        }

        @Override
        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            if (!(callbacks[0] instanceof OAuthBearerTokenCallback callback)) {
                throw new UnsupportedCallbackException(callbacks[0]);
            }
            var now = System.currentTimeMillis();
            callback.token(new Token(password, Set.of(), now + Duration.ofHours(1).toMillis(), "token", now));
        }

        @Override
        public void close() {}
    }

    private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}
}
