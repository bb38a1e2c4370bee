"""What applications do with confluent-kafka.

They produce with every codec, share a group's work, go on after a commit, and administer the cluster."""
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
    defaults = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
    if "group.protocol" not in settings:
        defaults["heartbeat.interval.ms"] = 500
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


@pytest.mark.parametrize("settings", [
    {"partition.assignment.strategy": "range"},
    {"partition.assignment.strategy": "cooperative-sticky"},
    {"group.protocol": "consumer", "group.remote.assignor": "uniform"},
    {"group.protocol": "consumer", "group.remote.assignor": "range"},
], ids=lambda settings: "-".join(settings.values()))
def test_a_group_shares_its_partitions_and_goes_on_after_its_commits(topic, settings):
    group = f"workers-{topic}"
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


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_only_a_committed_transaction_has_records_and_offsets(topic, protocol):
    group, settings = f"workers-{topic}", {**SERVERS, "transactional.id": topic}
    reader = member(topic, group, **{"group.protocol": protocol})
    produce(topic, ["first"])
    poll_until([reader], lambda values: values)

    def begin(producer, value, offset):
        producer.begin_transaction()
        producer.produce(topic, value=value, partition=0)
        offsets = [TopicPartition(topic, 0, offset)]
        producer.send_offsets_to_transaction(offsets, reader.consumer_group_metadata(), SECONDS_MAX)
        assert producer.flush(SECONDS_MAX) == 0

    first, second = Producer(settings), Producer(settings)
    first.init_transactions(SECONDS_MAX)
    begin(first, "fenced", 1)
    second.init_transactions(SECONDS_MAX)
    with pytest.raises(KafkaException) as refused:
        first.commit_transaction(SECONDS_MAX)
    assert refused.value.args[0].fatal()
    begin(second, "committed", 2)
    second.commit_transaction(SECONDS_MAX)
    begin(second, "aborted", 3)
    second.abort_transaction(SECONDS_MAX)
    second.begin_transaction()
    second.produce(topic, value="last", partition=0)
    second.commit_transaction(SECONDS_MAX)
    assert poll_until([reader], lambda values: "last" in values) == ["committed", "last"]
    assert reader.committed([TopicPartition(topic, 0)], SECONDS_MAX)[0].offset == 2
    reader.close()
