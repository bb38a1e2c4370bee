"""Prints committed records from the start of a topic.

Arguments: the client, the brokers, the topic, the group, a count."""
import asyncio
import itertools
import sys

client, brokers, topic, group, count = sys.argv[1:]
count = int(count)
SETTINGS = dict(bootstrap_servers=brokers.split(","), group_id=group, auto_offset_reset="earliest",
                isolation_level="read_committed")


def report(partition, offset, value):
    print(f"Partition:{partition}\tOffset:{offset}\t{value.decode()}")


def read_with_confluent_kafka():
    from confluent_kafka import Consumer, TopicPartition

    # An automatic commit at the close can lie beyond records that were fetched but never returned.
    settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": group, **settings})
    consumer.subscribe([topic])
    last = {}
    for _ in range(count):
        record = consumer.poll()
        assert not record.error(), record.error()
        report(record.partition(), record.offset(), record.value())
        last[record.partition()] = record.offset()
    offsets = [TopicPartition(topic, index, offset + 1) for index, offset in last.items()]
    consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()


def read_with_kafka_python():
    from kafka import KafkaConsumer

    consumer = KafkaConsumer(topic, **SETTINGS)
    for record in itertools.islice(consumer, count):
        report(record.partition, record.offset, record.value)
    consumer.close()


async def read_with_aiokafka():
    from aiokafka import AIOKafkaConsumer

    async with AIOKafkaConsumer(topic, **SETTINGS) as consumer:
        for _ in range(count):
            record = await consumer.getone()
            report(record.partition, record.offset, record.value)


{
    "confluent-kafka": read_with_confluent_kafka,
    "kafka-python": read_with_kafka_python,
    "aiokafka": lambda: asyncio.run(read_with_aiokafka()),
}[client]()
