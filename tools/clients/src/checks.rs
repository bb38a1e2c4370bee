//! Runs our own tests of typical applications. Each is a function that gets the brokers' addresses, and passes unless
//! it returns an error.

use std::fs;

use anyhow::{Result, ensure};

use super::{Outcome, Skip, Test, brokers, logs, selection};

pub(crate) type Check = (&'static str, fn(&str) -> Result<()>);

/// Runs the tests one after the other, against a cluster of each of these sizes.
pub(crate) fn run_checks(client: &str, sizes: &[u16], checks: &[Check], skips: &[Skip]) -> Result<Vec<Test>> {
    ensure!(skips.is_empty(), "our own tests are not left out");
    let mut tests = Vec::new();
    for size in sizes {
        let cluster = brokers(*size, &["num.partitions=4"])?;
        for (name, check) in checks.iter().filter(|(name, _)| selection::includes(name)) {
            let log = logs(client)?.join(format!("failed-{}.log", tests.len() + 1));
            let outcome = match check(&cluster.bootstrap()) {
                Ok(()) => Outcome::Passed,
                Err(error) => {
                    fs::write(&log, format!("{name}: {error:#}\n"))?;
                    Outcome::Failed
                }
            };
            let name = if *size == 1 { format!("{name} (one broker)") } else { format!("{name} ({size} brokers)") };
            tests.push(Test { name, outcome, log });
            println!("{client} {}", tests[tests.len() - 1]);
        }
    }
    Ok(tests)
}
