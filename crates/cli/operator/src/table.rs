//! Text for a terminal: tables, and lists of brokers.
//!
//! *Invariants*: text from the cluster cannot break a line or steer the terminal.

use std::fmt;

pub use program::output::{printable, printable_json};

/// Writes a head and rows in aligned columns.
pub fn table<const N: usize>(
    f: &mut impl fmt::Write,
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> fmt::Result {
    let rows = rows.into_iter().map(|row| row.map(|cell| printable(&cell)));
    let rows: Vec<[String; N]> = [head.map(str::to_owned)].into_iter().chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    for row in &rows {
        let cells =
            row.iter().zip(widths).map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.chars().count()));
        writeln!(f, "{}", cells.collect::<Vec<_>>().join("  ").trim_end())?;
    }
    Ok(())
}

pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

pub fn ids(brokers: &[i32]) -> String {
    or_dash((!brokers.is_empty()).then(|| brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::size;

    #[test]
    fn columns_are_aligned_and_control_characters_escaped() {
        struct Racks;
        impl fmt::Display for Racks {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                table(f, ["RACK", "SIZE"], [["a\n\u{1b}".to_owned(), size(1536)], [ids(&[]), size(7)]])
            }
        }
        assert_eq!(Racks.to_string(), "RACK       SIZE\na\\n\\u{1b}  1.5 KiB\n-          7 B\n");
    }

    #[test]
    fn a_name_steers_the_terminal_neither_as_text_nor_as_json() {
        let name = "é\u{202e}\u{9b}2J\n";
        assert_eq!(printable(name), r"é\u{202e}\u{9b}2J\n");
        assert_eq!(printable_json(&[name]), "[\n  \"é\\u202e\\u009b2J\\n\"\n]");
    }
}
