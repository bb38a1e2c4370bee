//! `kafka-transactions.sh`, on a transaction whose producer was killed.

use anyhow::{Result, ensure};
use project::command::capture;

use crate::kcat::{self, Producer};
use crate::lines::{Lines, ensure_once, eventually};
use crate::security;

pub(super) fn terminate(bootstrap: &str) -> Result<()> {
    const NAME: &str = "terminated";
    leave_open(bootstrap, NAME)?;
    let state_is = |state: &str, printed: &str| printed.lines().any(|row| row.contains(NAME) && row.contains(state));
    let listed = tool(bootstrap, "list")?;
    ensure!(state_is("Ongoing", &listed), "{listed}");
    let described = tool(bootstrap, &format!("describe --transactional-id {NAME}"))?;
    ensure!(state_is("Ongoing", &described) && described.contains(&format!("{NAME}-0")), "{described}");
    let producers = tool(bootstrap, &format!("describe-producers --topic {NAME} --partition 0"))?;
    // The last column is the first offset of the open transaction.
    ensure!(producers.lines().count() == 2 && producers.split_whitespace().last() == Some("0"), "{producers}");
    // The coordinator knows the transaction, so it does not hang, however old it is.
    let hanging = tool(bootstrap, &format!("find-hanging --topic {NAME} --max-transaction-timeout 0"))?;
    ensure!(!hanging.contains(NAME), "{hanging}");
    tool(bootstrap, &format!("forceTerminateTransaction --transactionalId {NAME}"))?;
    let listed = tool(bootstrap, "list")?;
    ensure!(!state_is("Ongoing", &listed), "{listed}");
    ensure_aborted(bootstrap, NAME)
}

pub(super) fn abort(bootstrap: &str) -> Result<()> {
    const NAME: &str = "aborted";
    leave_open(bootstrap, NAME)?;
    tool(bootstrap, &format!("abort --topic {NAME} --partition 0 --start-offset 0"))?;
    ensure_aborted(bootstrap, NAME)
}

/// Leaves a transaction open in a new topic with one partition. Its timeout is longer than any wait of these tests.
fn leave_open(bootstrap: &str, name: &str) -> Result<()> {
    capture(security::tool("TopicCommand", bootstrap)?.args(["--create", "--partitions", "1", "--topic", name]))?;
    let settings = [&format!("transactional.id={name}"), "transaction.timeout.ms=900000"];
    let mut lines = Lines::new(Producer::start_with(bootstrap, name, &settings)?);
    lines.write_until(|| {
        ensure!(kcat::count_uncommitted(bootstrap, name)? > 0, "{name} is empty");
        Ok(())
    })?;
    lines.end().1.kill()
}

/// Fails unless consumers get past the transaction, and see none of its records.
fn ensure_aborted(bootstrap: &str, topic: &str) -> Result<()> {
    let mut lines = Lines::new(Producer::start(bootstrap, topic)?);
    lines.write_until(|| Ok(()))?;
    let (written, producer) = lines.end();
    producer.finish()?;
    eventually(|| ensure_once(&written, &kcat::read(bootstrap, topic, "%s")?))
}

fn tool(bootstrap: &str, arguments: &str) -> Result<String> {
    capture(security::tool("TransactionsCommand", bootstrap)?.args(arguments.split(' ')))
}
