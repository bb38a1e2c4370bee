"""What applications do with confluent-kafka: produce with every codec, share a group's work, go on after a commit, administer."""
import os
import time
import uuid

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic, OffsetSpec

SERVERS = {"bootstrap.servers": os.environ["BOOTSTRAP"]}
if os.environ["PROTOCOL"] == "SASL_SSL":
    SERVERS |= {"security.protocol": "SASL_SSL", "ssl.ca.location": os.environ["CA_FILE"], "sasl.mechanism": "PLAIN",
                "sasl.username": os.environ["SASL_USER"], "sasl.password": os.environ["SASL_PASSWORD"]}
PARTITIONS = 6
SECONDS_MAX = 60


@pytest.fixture
def admin():
    return AdminClient(SERVERS)


@pytest.fixture
def topic(admin):
    name = f"confluent-{uuid.uuid4()}"
    admin.create_topics([NewTopic(name, PARTITIONS)])[name].result(30)
    yield name
    admin.delete_topics([name])[name].result(30)


def produce(topic, values, **settings):
    errors = []
    producer = Producer({**SERVERS, "enable.idempotence": True, **settings})
    for value in values:
        producer.produce(topic, key=value, value=value, on_delivery=lambda error, _: error and errors.append(error))
        producer.poll(0)
    assert producer.flush(SECONDS_MAX) == 0 and not errors


def member(topic, group, **settings):
    defaults = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "heartbeat.interval.ms": 500}
    consumer = Consumer({**SERVERS, **defaults, "group.id": group, **settings})
    consumer.subscribe([topic])
    return consumer


def poll_until(consumers, is_done):
    """Polls them in turns; the values that came."""
    values, deadline = [], time.monotonic() + SECONDS_MAX
    while not is_done(values):
        assert time.monotonic() < deadline, f"{len(values)} records came"
        for message in filter(None, (consumer.poll(0.1) for consumer in consumers)):
            assert message.error() is None
            values.append(message.value().decode())
    return values


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_records_come_back_in_order(topic, codec):
    written = [f"{codec}-{n}" for n in range(2000)]
    producer = Producer({**SERVERS, "compression.type": codec, "linger.ms": 20})
    for value in written:
        producer.produce(topic, value=value, partition=1, headers={"codec": codec})
        producer.poll(0)
    assert producer.flush(SECONDS_MAX) == 0
    reader = member(topic, f"reader-{topic}")
    assert poll_until([reader], lambda values: len(values) >= len(written)) == written
    reader.close()


@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
def test_a_group_shares_its_partitions_and_goes_on_after_its_commits(topic, strategy):
    group, settings = f"workers-{topic}", {"partition.assignment.strategy": strategy}
    first = member(topic, group, **settings)
    poll_until([first], lambda _: len(first.assignment()) == PARTITIONS)
    second = member(topic, group, **settings)
    both = [first, second]
    poll_until(both, lambda _: [len(consumer.assignment()) for consumer in both] == [PARTITIONS // 2] * 2)
    written = {f"before-{n}" for n in range(1000)}
    produce(topic, written)
    values = poll_until(both, lambda values: len(values) >= len(written))
    assert len(values) == len(written) and set(values) == written
    for consumer in both:
        consumer.commit(asynchronous=False)
    second.close()
    poll_until([first], lambda _: len(first.assignment()) == PARTITIONS)
    first.close()
    produce(topic, ["after"])
    third = member(topic, group, **settings)
    assert poll_until([third], lambda values: values) == ["after"]
    third.close()


def test_groups_and_their_offsets_are_administered(admin, topic):
    group = f"administered-{topic}"
    produce(topic, ["x"])
    consumer = member(topic, group)
    poll_until([consumer], lambda values: values)
    consumer.commit(asynchronous=False)
    described = admin.describe_consumer_groups([group])[group].result(30)
    assert [len(member.assignment.topic_partitions) for member in described.members] == [PARTITIONS]
    consumer.close()
    assert group in {listed.group_id for listed in admin.list_consumer_groups().result(30).valid}
    wanted = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, 0)])
    admin.alter_consumer_group_offsets([wanted])[group].result(30)
    asked = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0)])
    found = admin.list_consumer_group_offsets([asked])[group].result(30)
    assert found.topic_partitions[0].offset == 0
    admin.delete_consumer_groups([group])[group].result(30)


def test_topics_are_administered(admin, topic):
    with pytest.raises(KafkaException) as refused:
        admin.create_topics([NewTopic(topic, 1)])[topic].result(30)
    assert refused.value.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS
    admin.create_partitions([NewPartitions(topic, PARTITIONS + 1)])[topic].result(30)
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    assert admin.describe_configs([resource])[resource].result(30)["retention.ms"].value == "604800000"
    produce(topic, ["x"], **{"partitioner": "consistent"})
    partitions = {TopicPartition(topic, n): OffsetSpec.latest() for n in range(PARTITIONS + 1)}
    ends = [found.result(30).offset for found in admin.list_offsets(partitions).values()]
    assert sorted(ends) == [0] * PARTITIONS + [1]
