"""The steps of a login for librdkafka. ../README.md describes them."""

import sys
import time
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


class Steps:
    producer: Producer

    def __init__(self, address: str, authority: str) -> None:
        self.common = {"bootstrap.servers": address, "security.protocol": "SASL_SSL", "ssl.ca.location": authority}
        self.config: dict[str, Any] = {}
        self.throttle_times: list[float] = []
        self.errors: list[KafkaError] = []

    def connect(self, mechanism: str, user: str, password: str) -> str:
        self.config = {**self.common, "sasl.mechanism": mechanism, "error_cb": self.errors.append}
        if mechanism == "OAUTHBEARER":
            self.config["oauth_cb"] = lambda _: (password, time.time() + 3600)
        else:
            self.config |= {"sasl.username": user, "sasl.password": password}
        self.producer = Producer({**self.config, "throttle_cb": lambda event: self.throttle_times.append(event.throttle_time)})
        return "ok"

    def send(self, topic: str, value: str) -> str:
        results: list[KafkaError | None] = []
        self.producer.produce(topic, value, on_delivery=lambda error, _: results.append(error))
        while not results:
            self.producer.poll(0.1)
            # librdkafka reports a failed login, and retries until the record times out.
            results += [error for error in self.errors if error.code() == KafkaError._AUTHENTICATION]
        if results[0]:
            raise KafkaException(results[0])
        return "ok"

    def read(self, topic: str) -> str:
        consumer = Consumer({**self.config, "group.id": topic, "auto.offset.reset": "earliest"})
        consumer.subscribe([topic])
        value: str = consumer.poll().value().decode()
        consumer.close()
        return value

    def throttled(self) -> str:
        self.producer.poll(0)
        return str(any(self.throttle_times)).lower()


def main(address: str, authority: str) -> None:
    steps = Steps(address, authority)
    for line in sys.stdin:
        step, *words = line.split()
        try:
            print(getattr(steps, step)(*words), flush=True)
        except KafkaException as error:
            print("error", error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
