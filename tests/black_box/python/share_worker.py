"""A member of a share group. It prints each record that it gets, and each whose end the broker has confirmed."""

import os
import sys
import time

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


def tell(word, at_ns, records):
    # A kill can cut a line, so each one ends with a mark.
    lines = (f"\n{word} {it.partition()} {it.offset()} {it.delivery_count()} {at_ns} ." for it in records)
    os.write(1, "".join(lines).encode())


polled_ns = time.monotonic_ns()
while True:
    # A poll can return the records for which the poll before it has asked.
    asked_ns = polled_ns
    polled_ns = time.monotonic_ns()
    records = [it for it in consumer.poll(0.5) if it.error() is None]
    tell("got", asked_ns, records)
    for it in records:
        consumer.acknowledge(it, verdict(it))
    confirmed = {partition.partition for partition, error in consumer.commit_sync(10).items() if error is None}
    finished = [it for it in records if it.partition() in confirmed and verdict(it) != AcknowledgeType.RELEASE]
    tell("finished", time.monotonic_ns(), finished)
