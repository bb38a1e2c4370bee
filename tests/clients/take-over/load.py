"""Writes to the topics that tools/clients/src/take_over/load.rs has created, until SIGTERM.

Arguments: the brokers. It fails if a record is not acknowledged, and prints how many records it has committed.
"""
import itertools
import os
import signal
import sys
import threading

from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

SETTINGS = {"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "sticky.partitioning.linger.ms": 0}
PAUSE = 0.1
BURST = 20
KEYS = 300
LARGE = 1_500_000
stopped = threading.Event()


def fail(error):
    print("failed:", error, flush=True)
    os._exit(1)


def connect(settings):
    return Producer({**SETTINGS, "on_delivery": lambda error, _: error and fail(error), **settings})


def steps():
    return itertools.takewhile(lambda _: not stopped.wait(PAUSE), itertools.count())


def write_plain():
    producer = connect({"compression.type": "lz4", "message.max.bytes": 2 * LARGE})
    for step in steps():
        for number in range(step * BURST, (step + 1) * BURST):
            for topic in ["plain", "append-time", "trimmed", "expiring"]:
                producer.produce(topic, f"{topic}-{number}", f"key-{number}", headers={"step": str(step)})
            producer.produce("compacted", None if number % 7 == 0 else f"value-{number}", f"key-{number % KEYS}")
        if step % 300 == 0:
            producer.produce("large", os.urandom(LARGE // 2).hex())
        producer.poll(0)
    producer.flush()


def trim():
    """Moves the log start by an odd number, so that it often lies inside a batch."""
    admin = AdminClient({"bootstrap.servers": sys.argv[1]})
    offset = 7
    while not stopped.wait(10 * PAUSE):
        trims = admin.delete_records([TopicPartition("trimmed", 0, offset)])
        if not any(trim.exception() for trim in trims.values()):
            offset += 7


def retried(call):
    while True:
        try:
            return call()
        except KafkaException as exception:
            if not exception.args[0].retriable():
                raise


def write_one_abort():
    """Interleaves an aborted and a committed transaction, whose producer ids are neighbours."""
    producers = {outcome: Producer({**SETTINGS, "transactional.id": outcome}) for outcome in ["aborted", "committed"]}
    for producer in producers.values():
        retried(producer.init_transactions)
        producer.begin_transaction()
    for number in range(3):
        for outcome, producer in producers.items():
            producer.produce("one-abort", f"{outcome}-{number}")
            producer.flush()
    retried(producers["aborted"].abort_transaction)
    retried(producers["committed"].commit_transaction)


def write_transactions(name):
    """Aborts every third transaction. Two of these producers interleave theirs."""
    producer = Producer({**SETTINGS, "transactional.id": name, "compression.type": "gzip"})
    retried(producer.init_transactions)
    committed = 0
    for step in steps():
        outcome = "aborted" if step % 3 == 1 else "committed"
        producer.begin_transaction()
        try:
            for number in range(step * BURST, (step + 1) * BURST):
                producer.produce("transactions", f"{outcome}-{name}-{number}")
                producer.produce("compacted", f"{outcome}-{number}", f"{name}-{number % KEYS}")
            producer.flush()
            if outcome == "committed":
                retried(producer.commit_transaction)
                committed += BURST
                continue
        except KafkaException as exception:
            print("aborting:", exception, flush=True)
        retried(producer.abort_transaction)
    os.write(1, f"committed {committed}\n".encode())


signal.signal(signal.SIGTERM, lambda *_: stopped.set())
threading.excepthook = lambda failure: fail(repr(failure.exc_value))
threads = [threading.Thread(target=work) for work in [write_plain, trim, write_one_abort]]
threads += [threading.Thread(target=write_transactions, args=[name]) for name in ["first", "second"]]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
