//! Reads the file of `chronik group seek --from-file`, also after a spreadsheet has saved it.
//!
//! *Invariants*: only empty rows, comments and a header are skipped. Any other row that cannot be read is an error,
//! because the user may have meant it as an offset.

use std::path::Path;

use kafka_client::cluster::{Each, Partition};
use kafka_client::encoding::decode;

use crate::Result;

const HEADER: [&str; 3] = ["topic", "partition", "offset"];
/// The characters that may separate cells. None is allowed in a topic name. All cells of a row must be separated by the
/// same character, so that the comma in `t;1,200` is not taken for a separator.
const SEPARATORS: [char; 4] = [';', '|', '\t', ','];

pub(super) fn read(path: &Path) -> Result<Each<i64>> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let offsets = bytes.and_then(|bytes| parse(&decode(&bytes)?));
    Ok(offsets.map_err(|why| format!("cannot read {}: {why}", path.display()))?)
}

fn parse(text: &str) -> Result<Each<i64>, String> {
    let mut offsets = Each::new();
    for (line, number) in text.replace("\r\n", "\n").split(['\r', '\n']).zip(1..) {
        if is_skipped_line(line) {
            continue;
        }
        let row = SEPARATORS.iter().find_map(|separator| parse_row(&split_cells(line, &[*separator])));
        let (partition, offset) =
            row.ok_or_else(|| format!("line {number} is not TOPIC,PARTITION,OFFSET with plain whole numbers"))?;
        if offsets.insert(partition, offset).is_some() {
            return Err(format!("line {number} repeats a partition"));
        }
    }
    Ok(offsets)
}

fn is_skipped_line(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    let cells = split_cells(&line, &SEPARATORS);
    cells.first().is_none_or(|first| first.starts_with('#')) || cells == HEADER || cells == ["sep="]
}

/// Splits a line into cells, without the empty cells at both ends. Quotes are removed, because Kafka's `--export` puts
/// long names in quotes.
fn split_cells<'a>(line: &'a str, separators: &[char]) -> Vec<&'a str> {
    let is_padding = |it: char| it.is_whitespace() || it == '"';
    let filled = line.trim_matches(|it| is_padding(it) || separators.contains(&it));
    filled.split_terminator(separators).map(|cell| cell.trim_matches(is_padding)).collect()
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
            "sep=;\r\nTopic;Partition;Offset\r\nT;0;5;\r\nT;1;1200;\r\n;;;",
            "# saved today\rT\t0\t5\rT\t1\t1200",
        ] {
            assert_eq!(parse(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn a_doubtful_row_is_refused() {
        for line in ["t;1;1,200", "t;1,200", "t,1,1.200", "t,1,", "t,,1,2", "t,1,-1", "topic,offset,partition", "t,0,6"]
        {
            assert!(parse(&format!("t,0,5\r\n{line}")).unwrap_err().starts_with("line 2"), "{line}");
        }
    }
}
