//! Reads the file of `chronik group seek --from-file`, also after a spreadsheet has saved it.
//!
//! *Invariants*: only empty rows, comments and a header are skipped. Any other row that cannot be read is an error,
//! because the user may have meant it as an offset.

use std::path::Path;

use kafka_client::cluster::{Each, Partition};
use kafka_client::encoding::decode;

use crate::Result;

const HEADER: &str = "topic,partition,offset";

pub(super) fn read(path: &Path) -> Result<Each<i64>> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let offsets = bytes.and_then(|bytes| parse(&decode(&bytes)?));
    Ok(offsets.map_err(|why| format!("cannot read {}: {why}", path.display()))?)
}

fn parse(text: &str) -> Result<Each<i64>, String> {
    let mut offsets = Each::new();
    for (line, number) in text.replace("\r\n", "\n").split(['\r', '\n']).zip(1..) {
        let cells = split_cells(line);
        if is_skipped(&cells) {
            continue;
        }
        let (partition, offset) = parse_row(&cells).ok_or_else(|| {
            format!("line {number} is not TOPIC,PARTITION,OFFSET with commas and plain whole numbers")
        })?;
        if offsets.insert(partition, offset).is_some() {
            return Err(format!("line {number} repeats a partition"));
        }
    }
    Ok(offsets)
}

fn is_skipped(cells: &[&str]) -> bool {
    cells.first().is_none_or(|first| first.starts_with('#')) || cells.join(",").eq_ignore_ascii_case(HEADER)
}

/// Splits a line into cells, without the empty cells at both ends. Quotes are removed, because Kafka's `--export` puts
/// long names in quotes.
fn split_cells(line: &str) -> Vec<&str> {
    let is_padding = |it: char| it.is_whitespace() || it == '"';
    let filled = line.trim_matches(|it| is_padding(it) || it == ',');
    filled.split_terminator(',').map(|cell| cell.trim_matches(is_padding)).collect()
}

fn parse_row(cells: &[&str]) -> Option<(Partition, i64)> {
    let [topic, index, offset] = *cells else { return None };
    Some((Partition::new(topic, index.parse().ok()?), offset.parse().ok().filter(|it| *it >= 0)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_a_file_is_saved_changes_nothing() {
        let expected = Each::from([(Partition::new("T", 0), 5), (Partition::new("T", 1), 1200)]);
        for text in [
            "T,0,5\n\"T\",\t1, 1200\n,,\n",
            "Topic,Partition,Offset\r\nT,0,5,\r\nT,1,1200,\r\n,,,",
            "# saved today\rT,0,5\rT,1,1200",
        ] {
            assert_eq!(parse(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn a_doubtful_row_is_refused() {
        for line in ["t;1;200", "t;1,200", "t,1,1.200", "t,1,", "t,,1,2", "t,1,-1", "topic,offset,partition", "t,0,6"] {
            assert!(parse(&format!("t,0,5\r\n{line}")).unwrap_err().starts_with("line 2"), "{line}");
        }
    }
}
