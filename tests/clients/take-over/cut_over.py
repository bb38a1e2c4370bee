"""Writes to every partition of a topic in Kafka for some seconds, and then with a new producer in Chronik.

Arguments: Kafka's brokers, Chronik's brokers, the topic, its number of partitions.
Prints the seconds from the last acknowledgement in Kafka to the first and to the last one in Chronik.
"""
import json
import sys
import time

from confluent_kafka import Producer

kafka, chronik, topic, partitions = sys.argv[1:]
SECONDS = 5
PAUSE = 0.1


def connect(brokers):
    return Producer({"bootstrap.servers": brokers, "enable.idempotence": True})


def write(producer):
    """Writes a record to each partition, and returns the times of the acknowledgements."""
    times = []
    for partition in range(int(partitions)):
        producer.produce(topic, "record", partition=partition,
                         on_delivery=lambda error, _: error or times.append(time.monotonic()))
    while len(producer):
        producer.poll(PAUSE)
    assert len(times) == int(partitions), f"only {len(times)} records were acknowledged"
    return times


producer = connect(kafka)
started = last = write(producer)[-1]
print("writing to Kafka", flush=True)
while last < started + SECONDS:
    time.sleep(PAUSE)
    last = write(producer)[-1]
print("writing to Chronik", flush=True)
times = write(connect(chronik))
print(json.dumps({"first_s": times[0] - last, "all_s": times[-1] - last}))
