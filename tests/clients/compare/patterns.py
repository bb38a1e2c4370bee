"""The librdkafka patterns of `cargo xtask compare`.

tools/clients/src/compare/program.rs describes the input and output.
"""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, ShareConsumer

BURST = 2000
POLL_SECONDS = 0.1
WORKERS = 8


class Run:
    def __init__(self, bootstrap: str, group: str, records: int) -> None:
        self.client = {"bootstrap.servers": bootstrap}
        self.member = {**self.client, "group.id": group}
        self.input = f"{group}-in"
        self.output = f"{group}-out"
        self.records = records
        self.lock = threading.Lock()
        self.handled_at: list[float] = []

    def note(self, error: KafkaError | None, _subject: object = None) -> None:
        if error:
            raise KafkaException(error)
        with self.lock:
            self.handled_at.append(time.monotonic())

    def is_done(self) -> bool:
        return len(self.handled_at) >= self.records


def produce(run: Run) -> None:
    """With the default linger, the number of requests would depend on the speed of this loop."""
    producer = Producer({**run.client, "linger.ms": 5000})
    for number in range(1, run.records + 1):
        producer.produce(run.output, "x" * 100, str(number), on_delivery=run.note)
        if number % BURST == 0 or number == run.records:
            producer.flush()


def commit_each_record(run: Run) -> None:
    """A record counts when its commit is answered."""
    settings = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "on_commit": run.note}
    with Consumer({**run.member, **settings}) as consumer:
        consumer.subscribe([run.input])
        while not run.is_done():
            if record := consumer.poll(POLL_SECONDS):
                consumer.commit(message=record, asynchronous=True)


def work(run: Run) -> None:
    with ShareConsumer(run.member) as consumer:
        consumer.subscribe([run.input])
        while not run.is_done():
            for job in consumer.poll(POLL_SECONDS):
                run.note(job.error())
        # Closing would release the jobs of the last poll to the other workers.
        consumer.commit_sync()


def share_work(run: Run) -> None:
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(work, [run] * WORKERS))


PATTERNS = {"produce": produce, "commit-each-record": commit_each_record, "share-workers": share_work}

for line in sys.stdin:
    pattern, bootstrap, group, records = line.split()
    run = Run(bootstrap, group, int(records))
    PATTERNS[pattern](run)
    print(len(run.handled_at), round((run.handled_at[-1] - run.handled_at[0]) * 1000), flush=True)
