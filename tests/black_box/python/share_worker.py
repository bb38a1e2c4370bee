"""A member of a share group. It prints each record that it gets, and each whose end the broker has confirmed."""

import os
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

bootstrap, topic, group = sys.argv[1:]
consumer = ShareConsumer(
    {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit", "log_level": 0}
)
consumer.subscribe([topic])


def verdict(record):
    if record.offset() % 997 == 5 or (record.offset() % 101 == 7 and record.delivery_count() == 1):
        return AcknowledgeType.RELEASE
    return AcknowledgeType.REJECT if record.offset() % 89 == 0 else AcknowledgeType.ACCEPT


def tell(word, records):
    # A kill can cut a line, so each one ends with a mark.
    os.write(1, "".join(f"\n{word} {it.partition()} {it.offset()} {it.delivery_count()} ." for it in records).encode())


while True:
    records = [it for it in consumer.poll(0.5) if it.error() is None]
    tell("got", records)
    for it in records:
        consumer.acknowledge(it, verdict(it))
    confirmed = {partition.partition for partition, error in consumer.commit_sync(10).items() if error is None}
    tell("finished", [it for it in records if it.partition() in confirmed and verdict(it) != AcknowledgeType.RELEASE])
