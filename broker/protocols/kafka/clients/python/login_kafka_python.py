"""Logs in with a mechanism, and sends its name to a topic. The input has the user and the password."""

import sys

from kafka import KafkaProducer


def main(address: str, authority: str, mechanism: str, topic: str) -> None:
    producer = KafkaProducer(
        bootstrap_servers=address,
        api_version=(2, 5),
        security_protocol="SASL_SSL",
        ssl_cafile=authority,
        sasl_mechanism=mechanism,
        sasl_plain_username=input(),
        sasl_plain_password=input(),
    )
    producer.send(topic, mechanism.encode()).get()
    producer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
