"""Names `orders` twice in one CreateTopics, and prints the class of the error."""

import sys

from kafka.admin import KafkaAdminClient, NewTopic
from kafka.errors import KafkaError


def main(address: str) -> None:
    admin = KafkaAdminClient(bootstrap_servers=address)
    try:
        admin.create_topics([NewTopic("orders", 1, 1), NewTopic("orders", 2, 1)])
    except KafkaError as error:
        print(type(error).__name__)
    admin.close()


if __name__ == "__main__":
    main(sys.argv[1])
