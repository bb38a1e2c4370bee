"""Logs in, and writes or reads. Ends with the first error.

Arguments: the brokers, a file with the client's settings, the topic, and either `write VALUE...` or `read GROUP COUNT`.
kcat cannot do this: the SCRAM nonce of its older librdkafka is refused by Kafka 4.
"""
import os
import sys

from confluent_kafka import Consumer, Producer

brokers, file, topic, action, *rest = sys.argv[1:]


def check(error, *_):
    if error:
        # The client would swallow an exception in a callback.
        print(error, flush=True)
        os._exit(1)


settings = dict(line.strip().split("=", 1) for line in open(file)) | {"bootstrap.servers": brokers, "error_cb": check}
if action == "write":
    producer = Producer(settings)
    for value in rest:
        producer.produce(topic, value, on_delivery=check)
    producer.flush()
else:
    consumer = Consumer(settings | {"group.id": rest[0], "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    for _ in range(int(rest[1])):
        record = consumer.poll()
        check(record.error())
        print(record.offset(), record.value().decode())
    consumer.close()
