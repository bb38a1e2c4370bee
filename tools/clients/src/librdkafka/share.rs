//! librdkafka's own tests of share consumers.
//!
//! Why these tests are a separate suite: they need another broker setting, and take the broker for a later Kafka.

use anyhow::Result;

use super::{Access, SETTINGS, TestProgram, home, jobs, parts, run_all};
use crate::{Skip, Test, brokers, security, selection};

pub(crate) const NAME: &str = "librdkafka-share";

/// The numbers of librdkafka's tests of share consumers that need a broker.
pub(super) const NUMBERS: [&str; 14] =
    ["0170", "0171", "0172", "0173", "0174", "0175", "0176", "0177", "0178", "0179", "0180", "0181", "0184", "0185"];

/// A broker setting that lets groups have short record locks, because some tests wait until a lock expires.
const SHORT_LOCKS: &str = "group.share.min.record.lock.duration.ms=1000";

pub(crate) fn run(_client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let mut jobs = jobs(&NUMBERS.map(str::to_owned), skips, |number| parts(&home().join("tests"), number))?;
    jobs.retain(|job| selection::includes(&job.name()));
    let cluster = brokers(3, &[&SETTINGS[..], &[SHORT_LOCKS]].concat())?;
    let program = TestProgram { suite: NAME, home: home(), kafka_version: "4.2.0" };
    run_all(jobs, &program, "default", &cluster.bootstrap(), &Access::to(security::protocol())?)
}
