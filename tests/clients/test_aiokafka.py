"""What applications do with aiokafka.

They produce with every codec, share a group's work, go on after a commit, and administer the cluster."""
import asyncio
import functools
import os
import ssl
import time
import uuid
from contextlib import asynccontextmanager

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType

SERVERS = {"bootstrap_servers": os.environ["BOOTSTRAP"]}
if os.environ["PROTOCOL"] == "SASL_SSL":
    SERVERS |= {"security_protocol": "SASL_SSL",
                "ssl_context": ssl.create_default_context(cafile=os.environ["CA_FILE"]),
                "sasl_mechanism": "SCRAM-SHA-256", "sasl_plain_username": os.environ["SASL_USER"],
                "sasl_plain_password": os.environ["SASL_PASSWORD"]}
PARTITIONS = 6
SECONDS_MAX = 60


def asynchronous(test):
    """Runs a coroutine as a test."""
    @functools.wraps(test)
    def run(*arguments, **named):
        asyncio.run(asyncio.wait_for(test(*arguments, **named), 3 * SECONDS_MAX))
    return run


@asynccontextmanager
async def fresh_topic():
    name = f"aiokafka-{uuid.uuid4()}"
    admin = AIOKafkaAdminClient(**SERVERS)
    await admin.start()
    try:
        created = await admin.create_topics([NewTopic(name, PARTITIONS, 1)])
        assert [error[1] for error in created.topic_errors] == [0]
        yield admin, name
        await admin.delete_topics([name])
    finally:
        await admin.close()


async def produce(topic, values, **settings):
    async with AIOKafkaProducer(**SERVERS, enable_idempotence=True, **settings) as producer:
        sent = [await producer.send(topic, value.encode(), key=value.encode()) for value in values]
        await asyncio.gather(*sent)


def member(topic, group):
    return AIOKafkaConsumer(topic, **SERVERS, group_id=group, auto_offset_reset="earliest",
                            enable_auto_commit=False, heartbeat_interval_ms=500, metadata_max_age_ms=1000)


async def becomes(read, expected):
    """The client asks any broker, which may not have learned of a change yet."""
    deadline = time.monotonic() + SECONDS_MAX
    while (found := await read()) != expected:
        assert time.monotonic() < deadline, f"{found} instead of {expected}"
        await asyncio.sleep(0.02)


async def poll_until(consumers, is_done):
    values = []

    async def poll():
        while not is_done(values):
            for consumer in consumers:
                for records in (await consumer.getmany(timeout_ms=100)).values():
                    values.extend(record.value.decode() for record in records)
    await asyncio.wait_for(poll(), SECONDS_MAX)
    return values


@asynchronous
async def test_records_come_back_with_every_codec():
    async with fresh_topic() as (_, topic):
        written = set()
        for codec in [None, "gzip", "snappy", "lz4", "zstd"]:
            values = {f"{codec}-{n}" for n in range(500)}
            await produce(topic, values, compression_type=codec)
            written |= values
        async with member(topic, f"reader-{topic}") as reader:
            values = await poll_until([reader], lambda values: len(values) >= len(written))
        assert len(values) == len(written) and set(values) == written


@asynchronous
async def test_a_group_shares_its_partitions_and_goes_on_after_its_commits():
    async with fresh_topic() as (_, topic):
        group = f"workers-{topic}"
        async with member(topic, group) as first:
            async with member(topic, group) as second:
                both = [first, second]
                halves = [PARTITIONS // 2] * 2
                await poll_until(both, lambda _: [len(consumer.assignment()) for consumer in both] == halves)
                written = {f"before-{n}" for n in range(1000)}
                await produce(topic, written)
                values = await poll_until(both, lambda values: len(values) >= len(written))
                assert len(values) == len(written) and set(values) == written
                await asyncio.gather(*(consumer.commit() for consumer in both))
            await poll_until([first], lambda _: len(first.assignment()) == PARTITIONS)
        await produce(topic, ["after"])
        async with member(topic, group) as third:
            assert await poll_until([third], lambda values: values) == ["after"]


@asynchronous
async def test_topics_and_groups_are_administered():
    async with fresh_topic() as (admin, topic):
        await admin.create_partitions({topic: NewPartitions(PARTITIONS + 1)})

        async def partition_count():
            return len((await admin.describe_topics([topic]))[0]["partitions"])

        await becomes(partition_count, PARTITIONS + 1)

        resource = ConfigResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "7200000"})
        await admin.alter_configs([resource])

        async def retention():
            responses = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
            return {entry[0]: entry[1] for entry in responses[0].resources[0][4]}.get("retention.ms")

        await becomes(retention, "7200000")

        group = f"administered-{topic}"
        await produce(topic, ["x"])
        async with member(topic, group) as consumer:
            await poll_until([consumer], lambda values: values)
            await consumer.commit()
        assert group in {listed[0] for listed in await admin.list_consumer_groups()}
        offsets = await admin.list_consumer_group_offsets(group)
        assert sum(max(found.offset, 0) for found in offsets.values()) == 1


@pytest.mark.parametrize("isolation_level", ["read_uncommitted", "read_committed"])
@asynchronous
async def test_a_reader_sees_what_is_written_without_transactions(isolation_level):
    async with fresh_topic() as (_, topic):
        await produce(topic, ["x"])
        reader = AIOKafkaConsumer(topic, **SERVERS, auto_offset_reset="earliest",
                                  isolation_level=isolation_level)
        async with reader:
            assert (await asyncio.wait_for(reader.getone(), SECONDS_MAX)).value == b"x"


@asynchronous
async def test_only_a_committed_transaction_has_records_and_offsets():
    async with fresh_topic() as (_, topic):
        group, partition = f"workers-{topic}", TopicPartition(topic, 0)
        async with AIOKafkaProducer(**SERVERS, transactional_id=topic) as producer:
            for value, offset, end in [(b"committed", 1, producer.commit_transaction),
                                       (b"aborted", 2, producer.abort_transaction)]:
                await producer.begin_transaction()
                await producer.send_and_wait(topic, value, partition=0)
                await producer.send_offsets_to_transaction({partition: offset}, group)
                await end()
            async with producer.transaction():
                await producer.send_and_wait(topic, b"last", partition=0)
        async with AIOKafkaConsumer(**SERVERS, group_id=group, enable_auto_commit=False,
                                    isolation_level="read_committed") as reader:
            reader.assign([partition])
            reader.seek(partition, 0)
            assert await poll_until([reader], lambda values: "last" in values) == ["committed", "last"]
            assert await reader.committed(partition) == 1
