import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CompletionException;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.mirror.DefaultConfigPropertyFilter;
import org.apache.kafka.connect.mirror.DefaultGroupFilter;
import org.apache.kafka.connect.mirror.DefaultTopicFilter;
import org.apache.kafka.connect.mirror.MirrorMakerConfig;
import org.apache.kafka.connect.mirror.MirrorSourceConnector;
import org.apache.kafka.connect.mirror.ReplicationPolicy;
import org.apache.kafka.connect.mirror.SourceAndTarget;

/**
 * Compares both sides of a move with MirrorMaker 2: effective settings, last records and committed offsets. It uses MirrorMaker's file
 * and libraries, so it has the same topics, groups and logins. It is one file, so that users can copy it and run it without a build.
 */
public final class CheckMove {
    private static final String USAGE = """
        usage: bin/kafka-run-class.sh CheckMove.java MIRROR_PROPERTIES [--all] [--fix]
          --all  compare all records, and not only the last 1000 of each partition and those that a group has not read
          --fix  change the settings and committed offsets of the copy, if nothing else differs
        The exit code is 0 if both sides agree, 1 if they differ, and 2 if the check could not finish.""";
    private static final int LAST_RECORDS = 1000;
    /** Levada caps larger values. */
    private static final long NUMBER_MAX = (1L << 53) - 1;
    private static final long MESSAGE_BYTES_MAX = 256 << 20;
    /** Kafka's `max.message.bytes` also counts the offset and the length of a batch. */
    private static final int BATCH_PREFIX_BYTES = 12;

    private final Cluster source;
    private final Cluster target;
    private final Map<String, String> flow;
    private final long recordsMin;
    private final List<Difference> differences = new ArrayList<>();

    /** `fix` is null if the remedy needs a person. */
    private record Difference(String text, String remedy, Runnable fix) {}

    /** The offsets of the copy at which a group continues with the right record. Markers of transactions can lie between them. */
    private record Position(long lowest, long highest) {}

    /** A record, with digests in place of its bytes. */
    private record Entry(long offset, long timestamp, long key, long content, boolean isTombstone) {}

    private record Topic(String name, int partitions, int replicas, Config config) {
        String text(String setting) {
            return config.get(setting).value();
        }

        long number(String setting) {
            return Math.max(-1, Math.min(Long.parseLong(text(setting)), NUMBER_MAX));
        }

        boolean has(String policy) {
            return text("cleanup.policy").contains(policy);
        }

        boolean mayHaveDeleted(Entry entry) {
            long retentionMs = number("retention.ms");
            return has("delete") && retentionMs >= 0 && entry.timestamp < System.currentTimeMillis() - retentionMs;
        }
    }

    private CheckMove(Cluster source, Cluster target, Map<String, String> flow, long recordsMin) {
        this.source = source;
        this.target = target;
        this.flow = flow;
        this.recordsMin = recordsMin;
    }

    public static void main(String[] arguments) {
        var words = new ArrayList<>(List.of(arguments));
        long recordsMin = words.remove("--all") ? Long.MAX_VALUE : LAST_RECORDS;
        boolean fixes = words.remove("--fix");
        if (words.size() != 1 || words.get(0).startsWith("-")) {
            System.err.println(USAGE);
            System.exit(2);
        }
        try {
            System.exit(run(Utils.propsToStringMap(Utils.loadProps(words.get(0))), recordsMin, fixes) ? 0 : 1);
        } catch (IOException | RuntimeException error) {
            System.err.println("cannot check the move of " + words.get(0));
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                System.err.println("  " + cause);
            }
            System.exit(2);
        }
    }

    private static boolean run(Map<String, String> file, long recordsMin, boolean fixes) {
        var config = new MirrorMakerConfig(file);
        List<SourceAndTarget> enabled =
            config.clusterPairs().stream().filter(it -> file.getOrDefault(it + ".enabled", "").trim().equalsIgnoreCase("true")).toList();
        if (enabled.size() != 1) {
            throw new IllegalArgumentException("expected one line such as `kafka->levada.enabled = true`, found " + enabled.size());
        }
        var direction = enabled.get(0);
        var flow = config.connectorBaseConfig(direction, MirrorSourceConnector.class);
        var policy = config.clientConfig(direction.target()).replicationPolicy();
        if (!policy.formatRemoteTopic(direction.source(), "topic").equals("topic")) {
            throw new IllegalArgumentException("the copies get other names: set replication.policy.class to IdentityReplicationPolicy");
        }
        try (var source = new Cluster(direction.source(), config); var target = new Cluster(direction.target(), config)) {
            var check = new CheckMove(source, target, flow, recordsMin);
            check.compare(policy);
            return check.report(fixes);
        }
    }

    private void compare(ReplicationPolicy policy) {
        var topicFilter = new DefaultTopicFilter();
        topicFilter.configure(flow);
        var groupFilter = new DefaultGroupFilter();
        groupFilter.configure(flow);
        var topics = select("topics", source.topics,
            name -> topicFilter.shouldReplicateTopic(name) && !policy.isInternalTopic(name) && !policy.isHeartbeatsTopic(name));
        var groups = select("groups", source.listGroups(), groupFilter::shouldReplicateGroup);
        if (topics.isEmpty()) {
            throw new IllegalArgumentException("no topic of " + source + " matches: check `topics`, and the permissions of the login");
        }
        System.out.printf("Comparing %s with %s. Topics: %d. Groups: %d.%n", source, target, topics.size(), groups.size());
        for (var group : groups) {
            source.loadCommits(group);
            target.loadCommits(group);
            if (source.hasMembers(group, topics)) {
                add("group " + group + " has members on " + source, "stop them, and wait until their sessions have ended", null);
            }
        }
        topics.forEach(name -> compareTopic(source.describe(name)));
    }

    /** A list of a broker omits what the login may not see, so each pattern of the file must match something. */
    private List<String> select(String property, Collection<String> names, Predicate<String> isCopied) {
        for (var pattern : flow.getOrDefault(property, "").trim().split("\\s*,\\s*")) {
            if (!pattern.isEmpty() && names.stream().noneMatch(name -> name.matches(pattern))) {
                add("none of the " + property + " of " + source + " matches " + pattern,
                    "correct `" + property + "` in the file, or let the login describe them", null);
            }
        }
        return names.stream().filter(isCopied).sorted().toList();
    }

    private void compareTopic(Topic original) {
        if (!target.topics.contains(original.name)) {
            add(original.name + " is missing on " + target, remedyForMissing(original), null);
            return;
        }
        var copy = target.describe(original.name);
        if (copy.partitions != original.partitions) {
            add(contrast(copy.name + ": the number of partitions", original.partitions, copy.partitions),
                "give both the same number, so that each key stays in its partition", null);
            return;
        }
        int replicas = Math.min(original.replicas, target.nodes);
        if (copy.replicas < replicas) {
            add(contrast(copy.name + ": the number of replicas", original.replicas, copy.replicas),
                "raise the replication factor of the copy to " + replicas, null);
        }
        compareSettings(original, copy);
        for (int index = 0; index < copy.partitions; index++) {
            comparePartition(new TopicPartition(copy.name, index), original, copy);
        }
    }

    /** Asks the target whether it would create the topic with the settings that MirrorMaker sends. */
    private String remedyForMissing(Topic original) {
        var filter = new DefaultConfigPropertyFilter();
        filter.configure(flow);
        var settings = new HashMap<String, String>();
        for (var entry : original.config.entries()) {
            boolean isSet = !entry.isDefault() && entry.source() != ConfigEntry.ConfigSource.STATIC_BROKER_CONFIG;
            if (isSet && filter.shouldReplicateConfigProperty(entry.name())) {
                settings.put(entry.name(), entry.value());
            }
        }
        var topic = new NewTopic(original.name, Optional.of(original.partitions), Optional.empty()).configs(settings);
        try {
            target.await(target.admin.createTopics(List.of(topic), new CreateTopicsOptions().validateOnly(true)).all());
            return "start MirrorMaker, or wait until it finds the topic";
        } catch (KafkaException rejected) {
            return "change the topic or the grants, or list the setting in config.properties.exclude; until then this stops the copy of "
                + "all topics: " + rejected.getCause().getMessage();
        }
    }

    /** Only the settings that decide which records a topic accepts and keeps, and which time they have. */
    private void compareSettings(Topic original, Topic copy) {
        if (original.has("delete") != copy.has("delete") || original.has("compact") != copy.has("compact")) {
            addSetting(original, copy, "cleanup.policy", original.text("cleanup.policy"));
        }
        if (!original.text("message.timestamp.type").equals(copy.text("message.timestamp.type"))) {
            addSetting(original, copy, "message.timestamp.type", original.text("message.timestamp.type"));
        }
        var equal = new ArrayList<String>();
        if (original.has("delete")) {
            equal.addAll(List.of("retention.ms", "retention.bytes"));
        }
        if (original.has("compact")) {
            equal.addAll(List.of("delete.retention.ms", "max.compaction.lag.ms", "min.compaction.lag.ms"));
        }
        for (var setting : equal) {
            if (original.number(setting) != copy.number(setting)) {
                addSetting(original, copy, setting, original.text(setting));
            }
        }
        long messageBytes = Math.min(original.number("max.message.bytes"), MESSAGE_BYTES_MAX);
        if (copy.number("max.message.bytes") < messageBytes - BATCH_PREFIX_BYTES) {
            addSetting(original, copy, "max.message.bytes", messageBytes);
        }
        long inSync = Math.min(original.number("min.insync.replicas"), copy.replicas);
        if (copy.number("min.insync.replicas") < inSync) {
            addSetting(original, copy, "min.insync.replicas", inSync);
        }
        // Kafka has this setting since 3.6.
        var future = "message.timestamp.after.max.ms";
        if (original.config.get(future) != null && copy.config.get(future) != null && copy.number(future) < original.number(future)) {
            addSetting(original, copy, future, original.text(future));
        }
    }

    private void addSetting(Topic original, Topic copy, String setting, Object value) {
        add(contrast(copy.name + ": " + setting, original.text(setting), copy.text(setting)),
            "set " + setting + "=" + value + " on " + target, () -> target.set(copy.name, setting, value.toString()));
    }

    private void comparePartition(TopicPartition partition, Topic original, Topic copy) {
        // Such a topic replaces the timestamps of the records that MirrorMaker sends.
        boolean comparesTimes = !copy.text("message.timestamp.type").equals("LogAppendTime");
        var originals = new BackwardReader(source, partition, comparesTimes);
        var copies = new BackwardReader(target, partition, comparesTimes);
        var positions = alignRecords(originals, copies, copy, original.has("compact") || copy.has("compact"));
        if (source.highWatermark(partition) != originals.end) {
            add(partition + " has new records or an open transaction on " + source, "stop its producers, and check again", null);
        } else if (positions.isPresent()) {
            source.commitsOf(partition).forEach((group, it) -> compareCommit(group, partition, it, positions.get().get(it.offset())));
        }
    }

    /**
     * Finds the copy of each record, newest first, because the offsets of both sides differ. Returns the position of each committed
     * offset, or nothing if a record is missing. The copy may have further records: duplicates, and what compaction has left there.
     */
    private Optional<Map<Long, Position>> alignRecords(BackwardReader originals, BackwardReader copies, Topic copy, boolean isCompacted) {
        var pending = new TreeSet<Long>();
        source.commitsOf(originals.partition).values().forEach(commit -> pending.add(commit.offset()));
        var positions = new HashMap<Long, Position>();
        var newerKeys = new HashSet<Long>();
        boolean isAligned = true;
        for (long count = 0; (count < recordsMin || !pending.isEmpty()) && originals.peek() != null; count++) {
            var entry = originals.take();
            boolean isLast = count == 0;
            boolean isUnread = pending.floor(entry.offset) != null;
            if (copies.peek() == null && copies.start > 0 && copy.mayHaveDeleted(entry) && !isUnread) {
                break;
            }
            boolean mayBeCompacted = isCompacted && (!newerKeys.add(entry.key) || entry.isTombstone) && !isLast;
            isAligned = isLast || mayBeCompacted ? copies.isAt(entry) : copies.skipTo(entry);
            if (isAligned) {
                while (pending.higher(entry.offset) != null) {
                    positions.put(pending.pollLast(), copies.position());
                }
                copies.take();
            } else if (!mayBeCompacted) {
                addMissingRecord(originals.partition, entry, isLast);
                return Optional.empty();
            }
        }
        for (long offset : pending) {
            positions.put(offset, isAligned ? copies.position() : new Position(copies.start, copies.start));
        }
        return Optional.of(positions);
    }

    private void addMissingRecord(TopicPartition partition, Entry entry, boolean isLast) {
        var text = partition + ": the record at offset " + entry.offset + " of " + source;
        if (isLast) {
            add(text + " is not the last record on " + target,
                "wait for MirrorMaker, or read its log; no other producer may write to the copy", null);
        } else {
            add(text + " is missing on " + target, "copy the whole topic into an empty one: set auto.offset.reset=earliest, and rename "
                + source + " in the file, so that MirrorMaker forgets its progress", null);
        }
    }

    private void compareCommit(String group, TopicPartition partition, OffsetAndMetadata original, Position position) {
        var copy = target.commitsOf(partition).get(group);
        String effect;
        if (copy == null) {
            effect = "has no offset on " + target + ", so it can skip or repeat records";
        } else if (copy.offset() > position.highest) {
            effect = "would skip records on " + target + ", where it has offset " + copy.offset();
        } else if (copy.offset() < position.lowest) {
            effect = "would repeat records on " + target + ", where it has offset " + copy.offset();
        } else {
            return;
        }
        // Kafka Streams keeps its stream time in the metadata.
        var commit = Map.of(partition, new OffsetAndMetadata(position.lowest, original.metadata()));
        add(partition + ": group " + group + " " + effect, "commit offset " + position.lowest + " on " + target,
            () -> target.await(target.admin.alterConsumerGroupOffsets(group, commit).all()));
    }

    private boolean report(boolean fixes) {
        differences.forEach(it -> System.out.println(it.text + "\n  remedy" + (it.fix == null ? ": " : " (--fix): ") + it.remedy));
        if (differences.isEmpty()) {
            System.out.println("Both sides agree.");
            return true;
        }
        // With LogAppendTime, for example, the records that are still to be copied would lose their times.
        if (differences.stream().anyMatch(it -> it.fix == null)) {
            System.out.println("The copy is not complete. Begin with the remedies without --fix; until then --fix changes nothing.");
            return false;
        }
        if (!fixes) {
            System.out.println("The records have arrived. Stop MirrorMaker, and run this again with --fix.");
            return false;
        }
        differences.forEach(it -> it.fix.run());
        System.out.println("All remedies are applied.");
        return true;
    }

    private void add(String text, String remedy, Runnable fix) {
        differences.add(new Difference(text, remedy, fix));
    }

    private String contrast(String subject, Object original, Object copy) {
        return subject + " is " + original + " on " + source + ", and " + copy + " on " + target;
    }

    /** One side of the move. */
    private static final class Cluster implements AutoCloseable {
        final Admin admin;
        final KafkaConsumer<byte[], byte[]> consumer;
        final Set<String> topics;
        final int nodes;
        private final String name;
        private final Map<TopicPartition, Map<String, OffsetAndMetadata>> commits = new HashMap<>();

        Cluster(String name, MirrorMakerConfig config) {
            this.name = name;
            admin = Admin.create(config.clientConfig(name).adminConfig());
            topics = await(admin.listTopics().names());
            nodes = await(admin.describeCluster().nodes()).size();
            var settings = config.clientConfig(name).consumerConfig();
            settings.remove("group.id");
            settings.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false));
            // The consumer fetches ahead at the end of a partition, and the next read waits for that response.
            settings.put("fetch.max.wait.ms", 10);
            consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        }

        Topic describe(String topic) {
            var partitions = await(admin.describeTopics(List.of(topic)).allTopicNames()).get(topic).partitions();
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
            var config = await(admin.describeConfigs(List.of(resource)).all()).get(resource);
            return new Topic(topic, partitions.size(), partitions.get(0).replicas().size(), config);
        }

        void set(String topic, String setting, String value) {
            var change = new AlterConfigOp(new ConfigEntry(setting, value), AlterConfigOp.OpType.SET);
            await(admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, topic), List.of(change))).all());
        }

        long highWatermark(TopicPartition partition) {
            return await(admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition)).offset();
        }

        @SuppressWarnings({"deprecation", "removal"}) // Kafka 3 has no other call.
        List<String> listGroups() {
            return await(admin.listConsumerGroups().all()).stream().map(it -> it.groupId()).toList();
        }

        boolean hasMembers(String group, List<String> ofTopics) {
            var members = await(admin.describeConsumerGroups(List.of(group)).all()).get(group).members();
            var assigned = members.stream().flatMap(it -> it.assignment().topicPartitions().stream()).toList();
            // During a rebalance, the members have no partitions.
            return assigned.isEmpty() ? !members.isEmpty() : assigned.stream().anyMatch(it -> ofTopics.contains(it.topic()));
        }

        void loadCommits(String group) {
            await(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata()).forEach((partition, commit) -> {
                if (commit != null) {
                    commitsOf(partition).put(group, commit);
                }
            });
        }

        /** By the name of the group. */
        Map<String, OffsetAndMetadata> commitsOf(TopicPartition partition) {
            return commits.computeIfAbsent(partition, absent -> new TreeMap<>());
        }

        <T> T await(KafkaFuture<T> response) {
            try {
                return response.toCompletionStage().toCompletableFuture().join();
            } catch (CompletionException error) {
                throw new KafkaException("a request to " + name + " has failed", error.getCause());
            }
        }

        @Override
        public void close() {
            consumer.close();
            admin.close();
        }

        @Override
        public String toString() {
            return name;
        }
    }

    /** The committed records of a partition, newest first. */
    private static final class BackwardReader {
        private static final long STEP_OFFSETS_MAX = 250_000;
        private static final Duration SILENCE_MAX = Duration.ofMinutes(1);

        final TopicPartition partition;
        final long start;
        final long end;
        private final Cluster cluster;
        private final boolean comparesTimes;
        private final ArrayDeque<Entry> loaded = new ArrayDeque<>();
        private long loadedFrom;
        private long takenFrom;
        private long stepOffsets = LAST_RECORDS;

        BackwardReader(Cluster cluster, TopicPartition partition, boolean comparesTimes) {
            this.cluster = cluster;
            this.partition = partition;
            this.comparesTimes = comparesTimes;
            cluster.consumer.assign(List.of(partition));
            start = cluster.consumer.beginningOffsets(List.of(partition)).get(partition);
            end = cluster.consumer.endOffsets(List.of(partition)).get(partition);
            loadedFrom = end;
            takenFrom = end;
        }

        /** Null after the oldest record. */
        Entry peek() {
            while (loaded.isEmpty() && loadedFrom > start) {
                long from = Math.max(start, loadedFrom - stepOffsets);
                load(from, loadedFrom);
                loadedFrom = from;
                stepOffsets = Math.min(2 * stepOffsets, STEP_OFFSETS_MAX);
            }
            return loaded.peekLast();
        }

        Entry take() {
            takenFrom = peek().offset;
            return loaded.removeLast();
        }

        boolean isAt(Entry wanted) {
            return peek() != null && peek().content == wanted.content;
        }

        boolean skipTo(Entry wanted) {
            while (peek() != null && !isAt(wanted)) {
                take();
            }
            return peek() != null;
        }

        /** From here, a consumer reads exactly the records that were taken. */
        Position position() {
            return new Position(peek() == null ? start : peek().offset + 1, takenFrom);
        }

        private void load(long from, long to) {
            cluster.consumer.seek(partition, from);
            var deadline = Instant.now().plus(SILENCE_MAX);
            for (long next = from; next < to; ) {
                for (var record : cluster.consumer.poll(Duration.ofMillis(100))) {
                    if (record.offset() < to) {
                        loaded.addLast(entryOf(record));
                    }
                }
                if (cluster.consumer.position(partition) > next) {
                    next = cluster.consumer.position(partition);
                    deadline = Instant.now().plus(SILENCE_MAX);
                } else if (Instant.now().isAfter(deadline)) {
                    throw new KafkaException(cluster + " sends no records of " + partition + " at offset " + next);
                }
            }
        }

        private Entry entryOf(ConsumerRecord<byte[], byte[]> record) {
            var parts = new ArrayList<byte[]>();
            parts.add(record.key());
            long key = digest(parts);
            parts.add(record.value());
            for (var header : record.headers()) {
                parts.add(header.key().getBytes(UTF_8));
                parts.add(header.value());
            }
            long content = digest(parts) + (comparesTimes ? record.timestamp() : 0);
            return new Entry(record.offset(), record.timestamp(), key, content, record.value() == null);
        }

        private static long digest(List<byte[]> parts) {
            try {
                var digest = MessageDigest.getInstance("SHA-256");
                for (var part : parts) {
                    digest.update(ByteBuffer.allocate(Integer.BYTES).putInt(part == null ? -1 : part.length).array());
                    digest.update(part == null ? new byte[0] : part);
                }
                return ByteBuffer.wrap(digest.digest()).getLong();
            } catch (NoSuchAlgorithmException error) {
                throw new AssertionError("every JVM has SHA-256", error);
            }
        }
    }
}
