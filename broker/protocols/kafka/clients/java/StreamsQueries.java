import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.processor.api.ContextualFixedKeyProcessor;
import org.apache.kafka.streams.processor.api.FixedKeyProcessorContext;
import org.apache.kafka.streams.processor.api.FixedKeyRecord;
import org.apache.kafka.streams.state.RocksDBConfigSetter;
import org.apache.kafka.streams.state.Stores;
import org.apache.kafka.streams.state.WindowStore;
import org.rocksdb.BlockBasedTableConfig;
import org.rocksdb.Cache;
import org.rocksdb.LRUCache;
import org.rocksdb.Options;
import org.rocksdb.WriteBufferManager;

/**
 * The queries of bench_streams.py in Kafka Streams: exactly once, and without a cache, so that each change is a row. The topics have
 * the keys that the queries need, so nothing is repartitioned. The argument is the address. Each line of input has the name of a query,
 * its sink, and its number of input records. The program prints `running` after the start, `committed` at the end, and then `closed`.
 * The property `rocksdb.memory.bytes` limits the memory of RocksDB.
 */
public class StreamsQueries {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Serde<String> TEXT = Serdes.String();
    private static final Serde<Order> ORDER = json(Order.class);
    private static final Consumed<String, Order> ORDERS = Consumed.with(TEXT, ORDER);
    private static final Duration TTL = Duration.ofSeconds(10);
    private static final Long MEMORY_BYTES = Long.getLong("rocksdb.memory.bytes");

    record Order(String id, String customer, String shop, long time, long amount) {}
    record Customer(String id, String name) {}
    record Large(String id, String customer, long amount) {}
    record Total(String customer, long n, long total) {}
    record Count(String key, long window_start, long window_end, long value) {}
    record KeyCount(String key, long value) {}
    record Named(String id, String name, long amount) {}
    record Paid(String id, String customer, long amount) {}

    /** One cache for blocks, indexes, Bloom filters and write buffers, as the manual of Kafka Streams advises for bounded memory. */
    public static class BoundedMemory implements RocksDBConfigSetter {
        // One shard, because a filter that is larger than its shard would be read again for each key.
        private static final Cache CACHE = new LRUCache(MEMORY_BYTES, 0, false, 0.25);
        private static final WriteBufferManager WRITE_BUFFERS = new WriteBufferManager(MEMORY_BYTES / 2, CACHE);

        @Override
        public void setConfig(String store, Options options, Map<String, Object> config) {
            var tables = (BlockBasedTableConfig) options.tableFormatConfig();
            tables.setBlockCache(CACHE).setCacheIndexAndFilterBlocks(true).setCacheIndexAndFilterBlocksWithHighPriority(true);
            options.setTableFormatConfig(tables);
            options.setWriteBufferManager(WRITE_BUFFERS);
            options.setWriteBufferSize(MEMORY_BYTES / 8);
            // Most keys are new, so each file and each write buffer has a filter that saves the search.
            options.setOptimizeFiltersForHits(false);
            options.setMemtablePrefixBloomSizeRatio(0.02);
            options.setMemtableWholeKeyFiltering(true);
        }

        @Override
        public void close(String store, Options options) {}
    }

    /** Passes the first record of each key, and parses no value. The window store forgets a key after the TTL. */
    private static class Dedupe extends ContextualFixedKeyProcessor<String, byte[], byte[]> {
        private WindowStore<String, Boolean> seen;

        @Override
        public void init(FixedKeyProcessorContext<String, byte[]> context) {
            super.init(context);
            seen = context.getStateStore("seen");
        }

        @Override
        public void process(FixedKeyRecord<String, byte[]> record) {
            try (var earlier = seen.fetch(record.key(), record.timestamp() - TTL.toMillis() + 1, record.timestamp())) {
                if (earlier.hasNext()) {
                    return;
                }
            }
            seen.put(record.key(), true, record.timestamp());
            context().forward(record);
        }
    }

    public static void main(String[] arguments) throws InterruptedException, ExecutionException {
        try (var admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            for (var input = new Scanner(System.in); input.hasNext(); ) {
                var builder = new StreamsBuilder();
                String query = input.next();
                String sink = input.next();
                long records = input.nextLong();
                build(builder, query, sink);
                try (var streams = new KafkaStreams(builder.build(), config(arguments[0], sink))) {
                    streams.start();
                    while (streams.state() == KafkaStreams.State.REBALANCING) {
                        Thread.sleep(5);
                    }
                    System.out.println("running");
                    while (streams.state().isRunningOrRebalancing() && committed(admin, sink) < records) {
                        Thread.sleep(300);
                    }
                    System.out.println(streams.state() == KafkaStreams.State.RUNNING ? "committed" : streams.state());
                }
                System.out.println("closed");
            }
        }
    }

    private static void build(StreamsBuilder builder, String query, String sink) {
        switch (query) {
            case "where" -> builder.stream("orders", ORDERS)
                .filter((key, order) -> order.amount > 499)
                .mapValues(order -> new Large(order.id, order.customer, order.amount))
                .to(sink, rows(Large.class));
            case "sum" -> builder.stream("orders", ORDERS)
                .groupByKey()
                .aggregate(
                    () -> new Total("", 0, 0),
                    (key, order, old) -> new Total(key, old.n + 1, old.total + order.amount),
                    Materialized.with(TEXT, json(Total.class)))
                .toStream()
                .to(sink, rows(Total.class));
            case "tumbling" -> builder.stream("orders", ORDERS.withTimestampExtractor((record, time) -> ((Order) record.value()).time))
                .groupByKey()
                .windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofMinutes(5)))
                .count()
                .toStream()
                .map((at, n) -> KeyValue.pair(at.toString(), new Count(at.key(), at.window().start(), at.window().end(), n)))
                .to(sink, rows(Count.class));
            case "count" -> builder.stream("visits", Consumed.with(TEXT, Serdes.ByteArray()))
                .groupByKey()
                .count()
                .toStream()
                .mapValues(KeyCount::new)
                .to(sink, rows(KeyCount.class));
            case "stream_table" -> builder.stream("orders", ORDERS)
                .join(
                    builder.table("customers", Consumed.with(TEXT, json(Customer.class))),
                    (order, customer) -> new Named(order.id, customer.name, order.amount))
                .to(sink, rows(Named.class));
            case "stream_stream" -> builder.stream("invoices", ORDERS)
                .join(
                    builder.stream("payments", ORDERS),
                    StreamsQueries::paid,
                    JoinWindows.ofTimeDifferenceAndGrace(Duration.ofSeconds(10), Duration.ofMinutes(1)),
                    StreamJoined.with(TEXT, ORDER, ORDER))
                .to(sink, rows(Paid.class));
            case "table_table" -> builder.table("invoices", ORDERS)
                .join(builder.table("payments", ORDERS), StreamsQueries::paid)
                .toStream()
                .to(sink, rows(Paid.class));
            case "dedupe" -> builder
                .addStateStore(Stores.windowStoreBuilder(Stores.persistentWindowStore("seen", TTL, TTL, false), TEXT, Serdes.Boolean()))
                .stream("repeats", Consumed.with(TEXT, Serdes.ByteArray()))
                .processValues(Dedupe::new, "seen")
                .to(sink, Produced.with(TEXT, Serdes.ByteArray()));
            default -> throw new IllegalArgumentException("unknown query " + query);
        }
    }

    private static Paid paid(Order invoice, Order payment) {
        return new Paid(invoice.id, invoice.customer, payment.amount);
    }

    private static Properties config(String address, String application) {
        var config = new Properties();
        config.put("application.id", application);
        config.put("bootstrap.servers", address);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("statestore.cache.max.bytes", 0);
        config.put("state.dir", "streams-state");
        config.put("producer.transaction.timeout.ms", 120_000);
        if (MEMORY_BYTES != null) {
            config.put("rocksdb.config.setter", BoundedMemory.class);
            config.put("producer.batch.size", 256 << 10);
        }
        return config;
    }

    private static long committed(Admin admin, String group) throws InterruptedException, ExecutionException {
        var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        return offsets.values().stream().mapToLong(OffsetAndMetadata::offset).sum();
    }

    private static <T> Produced<String, T> rows(Class<T> type) {
        return Produced.with(TEXT, json(type));
    }

    private static <T> Serde<T> json(Class<T> type) {
        var writer = JSON.writerFor(type);
        var reader = JSON.readerFor(type);
        return Serdes.serdeFrom(
            (topic, value) -> value == null ? null : unchecked(() -> writer.writeValueAsBytes(value)),
            (topic, bytes) -> bytes == null ? null : unchecked(() -> reader.<T>readValue(bytes)));
    }

    private interface Conversion<T> {
        T run() throws IOException;
    }

    private static <T> T unchecked(Conversion<T> conversion) {
        try {
            return conversion.run();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
