//! Updates the table of clients in docs/reference/compatibility.md. The table is between two marker comments; the rest of the
//! page is written by hand.
//!
//! Invariants: a run changes only the rows of clients that it has tested.

use std::fs;

use anyhow::{Context, Result};
use project::workspace;

use super::Skip;

const PAGE: &str = "docs/reference/compatibility.md";
const BEGIN: &str = "<!-- written by cargo xtask clients -->\n";
const END: &str = "<!-- end -->\n";
const HEAD: &str = "| Client | Version | Tests | Passed | Left out |\n|---|---|---|---|---|\n";

pub(crate) struct Row<'a> {
    pub client: &'a str,
    pub about: &'a str,
    pub version: &'a str,
    pub passed: usize,
    /// Those that failed beside other tests, and passed when they were repeated alone.
    pub passed_alone: usize,
    pub skips: &'a [Skip],
}

impl Row<'_> {
    pub(crate) fn passes(&self) -> String {
        match self.passed_alone {
            0 => self.passed.to_string(),
            alone => format!("{} (and {alone} only alone)", self.passed),
        }
    }
}

/// Writes a client's row to the table, replacing any existing row for that client.
pub(crate) fn write(row: &Row) -> Result<()> {
    let path = workspace::root().join(PAGE);
    let page = fs::read_to_string(&path).context(PAGE)?;
    let changed = with_row(&page, row).with_context(|| format!("{PAGE} has no place for the table"))?;
    fs::write(&path, changed).context(PAGE)
}

fn with_row(page: &str, row: &Row) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    let (table, after) = rest.split_once(END)?;
    let own = format!("| {} |", row.client);
    let mut rows: Vec<String> = table
        .lines()
        .skip(2)
        .take_while(|line| !line.is_empty())
        .filter(|line| !line.starts_with(&own))
        .map(str::to_owned)
        .collect();
    rows.push(format!("{own} {} | {} | {} | {} |", row.version, row.about, row.passes(), left_out(row.skips)));
    rows.sort_by_key(|row| row.to_lowercase());
    Some(format!("{before}{BEGIN}{HEAD}{}\n\n{END}{after}", rows.join("\n")))
}

/// Summarizes the reasons, such as `compaction (2), transactions (1)`.
fn left_out(skips: &[Skip]) -> String {
    let mut reasons: Vec<&str> = skips.iter().map(|skip| skip.reason.as_str()).collect();
    reasons.sort_unstable();
    let groups = reasons.chunk_by(|one, other| one == other);
    groups.map(|group| format!("{} ({})", group[0], group.len())).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_replaces_the_one_before_and_leaves_the_rest() {
        let page = format!("above\n{BEGIN}{HEAD}| b | 1 | x | 7 |  |\n| c | 1 | x | 2 |  |\n\nnote\n{END}below\n");
        let skip = |reason: &str| Skip { client: "b".into(), test: "t".into(), reason: reason.into() };
        let skips = [skip("TLS"), skip("ACLs"), skip("TLS")];
        let row = Row { client: "b", about: "its tests", version: "2", passed: 8, passed_alone: 0, skips: &skips };
        let expected = format!(
            "above\n{BEGIN}{HEAD}| b | 2 | its tests | 8 | ACLs (1), TLS (2) |\n| c | 1 | x | 2 |  |\n\n{END}below\n"
        );
        assert_eq!(with_row(&page, &row), Some(expected));
        assert_eq!(with_row("no table", &row), None);
    }
}
