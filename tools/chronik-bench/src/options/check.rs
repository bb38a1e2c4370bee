//! Which flags can be combined.
//!
//! Invariants: a flag that differs from its default and would have no effect is refused. Each error begins with the
//!   flag that it is about, so that a workload's error can name the line.

use anyhow::{Result, bail, ensure};
use clap::Parser;

use super::{Acks, ClientKind, JAVA_IN_FLIGHT, Mode, Options, properties, target};
use crate::payload::IDENTITY_BYTES;

/// Largest record batch that a client builds.
const BATCH_BYTES_MAX: u64 = 64 << 20;
const PARTITIONS_MAX: u64 = 1_000_000;
/// The most consumers of a run. The limit exists because each consumer has a thread.
const CONSUMERS_MAX: u64 = 4000;

/// A flag that was given but would have no effect with the other options.
pub(super) struct IneffectiveFlag {
    pub flag: String,
    /// What the flag needs in order to have an effect, in the words of the error message.
    requirement: &'static str,
}

impl Options {
    /// Checks that the options are valid and compatible with each other. If not, the error explains why.
    pub(crate) fn check(&self) -> Result<()> {
        target::check(&self.targets)?;
        self.check_target_configs()?;
        self.check_mode()?;
        if self.targets.is_empty() {
            self.check_kerberos_support()?;
        }
        self.targets.iter().try_for_each(|target| self.on_target(target).check_kerberos_support())?;
        if let Some(IneffectiveFlag { flag, requirement }) = self.ineffective_flags().first() {
            bail!("--{flag} would have no effect: it needs {requirement}");
        }
        self.check_load()?;
        self.check_topics()?;
        self.check_records()?;
        properties::check(self)
    }

    pub(super) fn ineffective_flags(&self) -> Vec<IneffectiveFlag> {
        let defaults = Self::parse_from(["chronik-bench"]);
        let mut unused = Vec::new();
        macro_rules! only_if {
            ($applies:expr, $needs:literal: $($field:ident),+) => {$(
                if self.$field != defaults.$field && !$applies {
                    unused.push(IneffectiveFlag { flag: stringify!($field).replace('_', "-"), requirement: $needs });
                }
            )+};
        }
        let is_raw = self.client == ClientKind::Raw;
        let moves_records = self.produces() || self.mode == Mode::Consume;
        only_if!(self.produces(), "a mode that produces":
            rate, producers, audit, backlog, connections, batch_records, partitions_per_request, probe);
        // With `--sweep mode=produce,consume`, the producers' flags are accepted in the consume run too, because they
        // shape the records that the produce run writes for it.
        let reads_earlier_step = self.mode == Mode::Consume && self.is_swept("mode");
        only_if!(self.produces() || reads_earlier_step, "a mode that produces":
            compressibility, payload_file, keys, partitioner, acks, linger_ms, batch_bytes, compression, idempotence,
            in_flight, seed);
        only_if!(moves_records, "a mode that produces or consumes": threads, message_size);
        only_if!(self.mode != Mode::Consume || reads_earlier_step, "another mode than consume": concurrency);
        only_if!(is_raw, "--client raw": connections, batch_records, partitions_per_request, probe);
        only_if!(!is_raw, "another client than raw, which encodes its batches once (see --batch-records)":
            producers, topics, keys, partitioner, linger_ms, batch_bytes, compression, idempotence);
        only_if!(self.client == ClientKind::Librdkafka, "--client librdkafka": property);
        // `--duration` has no effect in a run with `--records`, but it is accepted, because scripts override a
        // command's `--duration` by adding `--records`. Only `--sweep duration` together with `--records` is refused.
        only_if!(self.records.is_none() || !self.is_swept("duration"), "a run without --records": duration);
        only_if!(self.keys.is_some(), "--keys": key_skew);
        only_if!(self.keys.is_none(), "records without --keys": partitioner);
        only_if!(matches!(self.mode, Mode::EndToEnd | Mode::Commit), "--mode end-to-end or commit": groups);
        only_if!(self.has_consuming_groups(), "--mode end-to-end and --groups": commit_interval);
        only_if!(self.produces() && self.consumes(), "--mode end-to-end or --backlog (consume has --threads)": consumers);
        only_if!(self.consumes(), "a run with consumers": fetch_sessions);
        only_if!(self.client == ClientKind::JavaLike || !self.fetch_sessions(), "--client java-like": fetch_sessions);
        unused
    }

    fn check_mode(&self) -> Result<()> {
        let is_raw = self.client == ClientKind::Raw;
        match self.mode {
            Mode::Produce => {}
            Mode::Consume | Mode::EndToEnd => {
                ensure!(!is_raw, "--mode consume and --mode end-to-end need --client librdkafka or java-like");
            }
            Mode::Commit | Mode::Rebalance => ensure!(is_raw, "--mode commit and --mode rebalance need --client raw"),
        }
        ensure!(
            self.mode != Mode::Rebalance || self.concurrency() > 1,
            "--mode rebalance needs two members at least: --concurrency 2"
        );
        Ok(())
    }

    fn check_kerberos_support(&self) -> Result<()> {
        if matches!(self.login().credentials(), Some(kafka_client::Credentials::Kerberos(_))) {
            let why = "the built-in librdkafka cannot log in with Kerberos";
            ensure!(self.client != ClientKind::Librdkafka, "{why}: give --client java-like, or raw to only produce");
            ensure!(!self.audit, "{why}, and --audit reads with it: use a listener with another mechanism");
        }
        Ok(())
    }

    fn check_load(&self) -> Result<()> {
        ensure!(self.records != Some(0), "--records must be at least 1");
        ensure!(self.backlog != Some(0), "--backlog must be at least 1");
        match self.rate() {
            Some(rate) => ensure!(rate > 0.0 && rate <= 1e9, "--rate must be above 0 and at most 1e9 records/s"),
            None if self.mode == Mode::Consume => {}
            None => ensure!(self.concurrency() >= self.threads.into(), "--concurrency must be at least --threads"),
        }
        ensure!(
            self.producers().is_multiple_of(self.threads),
            "--producers must be a multiple of --threads, because each thread has an equal part of the load"
        );
        if self.has_consuming_groups() {
            let consumers = self.groups() * u64::from(self.consumers);
            ensure!(consumers <= CONSUMERS_MAX, "--groups times --consumers must be at most {CONSUMERS_MAX}");
        }
        if self.probe {
            let is_serial = self.rate.is_none() && self.concurrency() == 1 && self.connections == 1;
            ensure!(is_serial, "--probe needs --concurrency 1, one connection and one thread");
        }
        Ok(())
    }

    fn check_topics(&self) -> Result<()> {
        ensure!(!self.topic.contains(','), "--topic names one topic; for several, give --topics COUNT");
        let is_legal = self.topic.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        ensure!(
            is_legal && (1..=249).contains(&self.topic.len()),
            "--topic must have 1 to 249 letters, digits, dots, dashes or underscores"
        );
        ensure!(
            self.replication_factor == -1 || self.replication_factor > 0,
            "--replication-factor must be at least 1, or -1"
        );
        self.partitions.map_or(Ok(()), |partitions| self.check_partitions(partitions.unsigned_abs()))
    }

    /// Checks the number of partitions of each topic. The caller passes it in, because without `--partitions` only the
    /// cluster knows it.
    pub(crate) fn check_partitions(&self, partitions: u32) -> Result<()> {
        let all = u64::from(self.topics) * u64::from(partitions);
        ensure!(all <= PARTITIONS_MAX, "--topics times --partitions must be at most {PARTITIONS_MAX}");
        ensure!(u64::from(self.consumers) <= all, "--consumers must be at most {all}: each needs a partition");
        Ok(())
    }

    fn check_records(&self) -> Result<()> {
        ensure!((0.0..=900_000.0).contains(&self.linger_ms), "--linger-ms must be between 0 and 900000");
        ensure!(self.timeout.as_secs_f64() * 1e3 > self.linger_ms, "--timeout must be longer than --linger-ms");
        ensure!(
            !self.carries_identity() || self.message_size.min as usize >= IDENTITY_BYTES,
            "--message-size must be at least {IDENTITY_BYTES}, because --audit and --mode end-to-end mark every record"
        );
        ensure!(self.backlog.is_none() || self.message_size.max > 0, "--backlog needs a --message-size above 0");
        if self.idempotence {
            ensure!(self.acks == Acks::All, "--idempotence needs --acks all; --idempotence=false turns it off");
            ensure!(
                self.in_flight <= Some(JAVA_IN_FLIGHT),
                "--in-flight must be at most {JAVA_IN_FLIGHT} with --idempotence"
            );
        }
        let needs_answers = [
            (self.audit, "--audit"),
            (self.probe, "--probe"),
            (self.backlog.is_some(), "--backlog"),
            (self.mode == Mode::EndToEnd, "--mode end-to-end"),
            (self.client == ClientKind::JavaLike, "--client java-like"),
        ];
        for (is_given, flag) in needs_answers {
            ensure!(!is_given || self.acks != Acks::None, "--acks must be all or 1: {flag} needs acknowledgements");
        }
        let raw_bytes = u64::from(self.batch_records) * (u64::from(self.message_size.max) + 20);
        ensure!(raw_bytes <= BATCH_BYTES_MAX, "--batch-records gives {raw_bytes} bytes, more than {BATCH_BYTES_MAX}");
        let is_usable = |bytes| (1..=BATCH_BYTES_MAX).contains(&bytes);
        ensure!(self.batch_bytes.is_none_or(is_usable), "--batch-bytes must be between 1 and {BATCH_BYTES_MAX}");
        Ok(())
    }
}
