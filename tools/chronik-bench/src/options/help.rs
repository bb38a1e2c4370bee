//! The text of `-h`, and that of `--help` around the list of flags.

pub(super) const ABOUT: &str =
    "Measures a Kafka broker: how fast, how late, and whether everything it acknowledged is really there.";

/// `-h`: the common flags, on a terminal of 80 by 24.
pub(super) const SUMMARY: &str = "\
Measures the throughput and latency of a Kafka broker.
Usage: chronik-bench [OPTIONS]             (--help has all flags, and examples)
Brokers:
  -b, --bootstrap-server HOST:PORT,..  [default: from FILE, or localhost:9092]
  --command-config FILE     A client's properties, for TLS and SASL
  --target NAME=HOST:PORT   Compare clusters: give one for each, instead of -b
What to run:
  --workload NAME|FILE      keyed, fan-out, fleet and others, or a TOML file
  --mode MODE               produce, consume, end-to-end, commit or rebalance
  --duration TIME           Measured time [default: 30s]
  --concurrency RECORDS     Records outstanding [default: 128]
  --rate RECORDS/S          Send at a fixed rate instead
  --max-p99 TIME            Search for the highest rate with at most this p99
  --audit                   Check that every acknowledged record is there
  --topic NAME              Created if missing [default: chronik-bench]
  --partitions COUNT        Of a new topic [default: 4]
  --message-size BYTES      256, 4KiB, or a range 100-1000 [default: 256]
  --acks ACKS               all, 1 or 0 [default: all]
Output:
  --sweep FLAG=V1,V2,..     Run once for each value: concurrency=1,8,64
  --html FILE               Write a page with charts and figures
  --json FILE               Write a line of JSON; - is standard output
";

pub(super) const LONG_ABOUT: &str = "\
Measures a Kafka broker: how fast, how late, and whether everything it acknowledged is really there.

Works on any broker that speaks Kafka's protocol. Without further flags it produces for 30 seconds with acks=all, \
128 records outstanding, each acknowledgement sending the next (a closed loop, like 128 tasks that each await their own), \
to the topic `chronik-bench`, which is created if it is missing.";

pub(super) const EXAMPLES: &str = "\
Examples:
  How much does this cluster take with a p99 of 20 ms from producer to consumer, and what limits it?
    chronik-bench --profile staging --workload keyed --groups 2 --max-p99 20ms --html report.html

  A workload of your own, starting from a built-in one
    chronik-bench --print-workload keyed > orders.toml
    chronik-bench --workload orders.toml

  128 callers that each await their own record of 256 bytes, acks=all, for 30 seconds
    chronik-bench -b broker1:9092 --duration 30s --concurrency 128 --message-size 256

  Latency at a fixed rate. Each record has an intended send time; its latency counts from then, so a broker
  that stalls is charged for every record that had to wait (no coordinated omission)
    chronik-bench --rate 20000 --duration 60s

  Is everything that was acknowledged really there, once, in order?
    chronik-bench --audit --idempotence

  What the broker can do when the client costs next to nothing: 1 MiB batches, 4 connections, 4 requests each
    chronik-bench --client raw --batch-records 3900 --connections 4 --in-flight 4

  What a durable write adds to an empty request on the same connection
    chronik-bench --client raw --concurrency 1 --probe

  How throughput and latency move with concurrency, as a table and a picture
    chronik-bench --duration 10s --sweep concurrency=1,8,64,256 --svg sweep.svg

  Two brokers in turns at rising rates, as one HTML page: latency against throughput, percentiles, all figures
    chronik-bench --target chronik=a1:9092 --target kafka=b1:9092 --sweep rate=1000,10000,100000 --html report.html

  Every combination of two flags, three times each, with the spread
    chronik-bench --sweep message-size=100,1KiB,10KiB --sweep acks=1,all --repeat 3 --html report.html

  More load than one machine can send: start the same command on each at the same time, then add up the files
    chronik-bench --workload keyed --rate 200000 --duration 2m --json a.json
    chronik-bench --merge a.json b.json --html report.html

  Fill a topic, then see how fast the backlog can be read
    chronik-bench --topic backlog --records 5000000 --linger-ms 5 --concurrency 100000
    chronik-bench --topic backlog --mode consume

  How many offset commits 128 consumers get through, and how long a group of 100 members takes to rebalance
    chronik-bench --client raw --mode commit
    chronik-bench --client raw --mode rebalance --concurrency 100 --records 20

  A cluster with TLS or SASL, with the file that Kafka's tools or kcat use
    chronik-bench --command-config client.properties

  For scripts: one line of JSON with configuration and figures on standard output, the report on standard error
    chronik-bench --json -

What the figures mean:
  messages, msg/s, MB/s   acknowledged (or received) within the measured time, over that time; MB = 1,000,000 bytes of values
  latency                 of every record due in the measured time, however late its answer came.
                          Closed loop: from the send. Open loop (--rate): from the intended send time.
                          End-to-end: until the consumer had it, over all groups; the rates are those of one group
                          A commit or a rebalance counts as one message
  on the wire             Kafka's requests or responses in the whole run, without the overhead of TLS and TCP
  failed                  records that ended in an error, by error code, warm-up included
  unsent                  open loop: records that were due and were never sent, because broker or client did not keep up

Exit status: 0 all well; 1 records failed, or the audit found a fault, or nothing was measured; 2 the run could not be made.
With --max-p99, 1 means that no rate passed, or that the audit found a fault.";
