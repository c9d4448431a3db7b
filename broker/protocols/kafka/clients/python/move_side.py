"""What applications and operators do on one side of a move, with librdkafka. Each of Kafka's own tools would start a JVM."""

from collections.abc import Iterable
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

TIMEOUT_S = 120


class Side:
    def __init__(self, config: dict[str, str]) -> None:
        self.config = config
        self.admin = AdminClient(config)
        self.producer = Producer({**config, "enable.idempotence": True, "compression.type": "zstd"})

    def create(self, topic: str, settings: dict[str, str] | None = None, partitions: int = 1) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, config=settings or {})])[topic].result()

    def topics(self) -> set[str]:
        return set(self.admin.list_topics(timeout=TIMEOUT_S).topics)

    def settings(self, topic: str) -> dict[str, str]:
        resource = ConfigResource("topic", topic)
        return {name: entry.value for name, entry in self.admin.describe_configs([resource])[resource].result().items()}

    def produce(self, topic: str, values: Iterable[str], **fields: object) -> None:
        """The key is the first word of the value."""
        for value in values:
            self.producer.produce(topic, value, value.split()[0], headers={"from": "shop"}, **fields)
        assert self.producer.flush(TIMEOUT_S) == 0

    def begin_transaction(self, topic: str, values: Iterable[str]) -> Any:
        producer = Producer({**self.config, "transactional.id": topic, "transaction.timeout.ms": 600_000})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        for value in values:
            producer.produce(topic, value, partition=0)
        assert producer.flush(TIMEOUT_S) == 0
        return producer

    def delete_before(self, topic: str, offset: int) -> None:
        for result in self.admin.delete_records([TopicPartition(topic, 0, offset)]).values():
            result.result()

    def commit(self, group: str, topic: str, offset: int) -> None:
        self.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])])[group].result()

    def has_coordinator(self, group: str, topic: str) -> bool:
        """A new Kafka creates its topic of offsets at the first use. A consumer of librdkafka reports an error meanwhile."""
        # The admin client would crash on NOT_COORDINATOR: https://github.com/confluentinc/librdkafka/issues/5040
        with closing(Consumer({**self.config, "group.id": group})) as consumer:
            try:
                return consumer.committed([TopicPartition(topic, 0)], TIMEOUT_S)[0].error is None
            except KafkaException:
                return False

    def has_members(self, group: str) -> bool:
        return bool(self.admin.describe_consumer_groups([group])[group].result().members)

    def records(self, topic: str) -> list[tuple[Any, ...]]:
        """All of a topic, without the offsets."""
        return [(it.partition(), it.key(), it.value(), it.headers(), it.timestamp()[1]) for it in self._read(topic, "none", "earliest")]

    def values(self, topic: str, group: str = "none") -> list[str]:
        """What the group has not read, sorted."""
        return sorted(it.value().decode() for it in self._read(topic, group, "earliest"))

    def consume(self, topic: str, group: str, reset: str = "latest") -> list[str]:
        """The same with a commit, and by default with Kafka's default for a partition without an offset."""
        return sorted(it.value().decode() for it in self._read(topic, group, reset, commits=True))

    def _read(self, topic: str, group: str, reset: str, commits: bool = False) -> list[Any]:
        options = {"group.id": group, "auto.offset.reset": reset, "enable.auto.commit": commits, "enable.partition.eof": True}
        consumer = Consumer({**self.config, **options, "fetch.wait.max.ms": 10})
        unfinished = set(consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, partition) for partition in unfinished])
        records = []
        while unfinished:
            record = consumer.poll(TIMEOUT_S)
            assert record is not None, f"{topic} has no end"
            if record.error():
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                unfinished.discard(record.partition())
            else:
                records.append(record)
        consumer.close()
        return sorted(records, key=lambda record: record.partition())
