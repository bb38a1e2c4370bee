//! The list of tests that are left out, with reasons: `tests/clients/skips.txt`.
//!
//! Invariants: each entry has a reason. A test that is not in the list must run and pass.

use anyhow::{Context, Result, bail};
use project::workspace;

const FILE: &str = "tests/clients/skips.txt";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Skip {
    pub client: String,
    /// The test's name in its suite.
    pub test: String,
    /// Why it is left out, for example a missing feature.
    pub reason: String,
}

/// The skipped tests that are listed under one of these names.
pub(crate) fn of(names: &[&str]) -> Result<Vec<Skip>> {
    let mut skips = parse(&workspace::read(FILE)?).context(FILE)?;
    skips.retain(|skip| names.contains(&skip.client.as_str()));
    Ok(skips)
}

/// Parses the list, which has a line `client | test | reason` for each test.
fn parse(text: &str) -> Result<Vec<Skip>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let fields: Vec<&str> = line.split(" | ").map(str::trim).filter(|field| !field.is_empty()).collect();
            let [client, test, reason] = fields[..] else { bail!("{line}: not `client | test | reason`") };
            Ok(Skip { client: client.into(), test: test.into(), reason: reason.into() })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_has_a_reason() {
        let skips = parse("# why\n\nlibrdkafka | 0098 | no transactions\n").expect("a list");
        let expected = Skip { client: "librdkafka".into(), test: "0098".into(), reason: "no transactions".into() };
        assert_eq!(skips, [expected]);
        assert!(parse("librdkafka | 0098 | \n").is_err());
    }
}
