//! Values have the sizes, the content and the compressibility that were asked for.

use std::collections::BTreeSet;

use records::batch::Compression;
use records::compression::compress;

use super::*;
use crate::options::tests::parse;

const WHO: Identity = Identity { run: 7, partition: 3, lane: 2, sequence: 12345, due_ns: 99 };

fn payloads(arguments: &str) -> Payloads {
    Payloads::new(&parse(arguments).unwrap(), None)
}

/// Returns the compression ratio of `codec` on `records` consecutive values of one partition.
fn ratio(payloads: &Payloads, codec: Compression, records: u64) -> f64 {
    let batch = Vec::from_iter((0..records).map(|sequence| payloads.value_template_for(&Identity { sequence, ..WHO })))
        .concat();
    batch.len() as f64 / compress(codec, &batch).len() as f64
}

#[test]
fn a_value_holds_its_identity_and_reveals_any_changed_byte() {
    let payloads = payloads("--message-size 40-90 --audit");
    let mut value = Vec::new();
    payloads.fill(&WHO, &mut value);
    assert_eq!(Identity::read(&value), Some(WHO));
    assert!(payloads.is_intact(&WHO, &value));
    for at in IDENTITY_BYTES..value.len() {
        let mut damaged = value.clone();
        damaged[at] ^= 1;
        assert!(!payloads.is_intact(&WHO, &damaged));
    }
    assert!(!payloads.is_intact(&WHO, &value[..value.len() - 1]));
    assert_eq!(Identity::read(&value[..IDENTITY_BYTES - 1]), None);
}

#[test]
fn sizes_cover_the_range_and_the_seed_determines_all_values() {
    let [one, same, other] = [1, 1, 2].map(|seed| payloads(&format!("--message-size 10-20 --seed {seed}")));
    assert_eq!(BTreeSet::from_iter((0..512).map(|n| one.value_template(n).len())), (10..=20).collect());
    assert!((0..512).all(|n| one.value_template(n) == same.value_template(n)));
    assert!((0..512).any(|n| one.value_template(n) != other.value_template(n)));
}

#[test]
fn a_large_batch_compresses_no_better_than_a_small_one() {
    let payloads = payloads("--message-size 1KiB");
    let [small, large] = [64, 1000].map(|records| ratio(&payloads, Compression::Zstd, records));
    assert!(small > 2.5 && large < small * 1.15, "{small} and {large}");
}

#[test]
fn both_codecs_reach_the_stated_compressibility() {
    for stated in [1.0, 2.0, 5.0, 10.0] {
        let payloads = payloads(&format!("--message-size 1000 --compressibility {stated}"));
        for codec in [Compression::Lz4, Compression::Zstd] {
            let reached = ratio(&payloads, codec, 64);
            assert!((reached / stated - 1.0).abs() < 0.1, "{codec:?}: {reached} instead of {stated}");
        }
    }
}

#[test]
fn a_file_has_a_value_on_each_line_and_a_folder_one_in_each_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().display();
    std::fs::write(folder.path().join("a"), b"\0\n\0").unwrap();
    std::fs::write(folder.path().join("b"), "\u{feff}one\r\n\r\nthree").unwrap();
    let lines = payloads(&format!("--payload-file {path}/b"));
    assert_eq!([0, 1, 2].map(|number| lines.value_template(number)), ["one", "three", "one"].map(str::as_bytes));
    assert_eq!(&payloads(&format!("--payload-file {path}/b --audit")).value_template(1)[IDENTITY_BYTES..], b"three");
    assert_eq!(parse(&format!("--payload-file {path}/b --rate 4kB/s")).unwrap().rate(), Some(1000.0));
    assert_eq!(payloads(&format!("--payload-file {path}")).value_template(0), b"\0\n\0");
    assert!(parse(&format!("--payload-file {path}/a")).unwrap_err().to_string().contains("name a folder"));
    std::fs::write(folder.path().join("c"), "1\n".repeat(1_000_001)).unwrap();
    assert!(parse(&format!("--payload-file {path}/c")).unwrap_err().to_string().contains("give a sample"));
}

#[test]
fn json_over_several_lines_is_refused_and_json_lines_are_not() {
    let read = |text: &str| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        file.path().to_str().unwrap().parse::<PayloadFile>().map(|it| it.value_count())
    };
    for pretty in ["[\n  {\"a\": 1},\n  {\"a\": 2}\n]\n", "\u{feff}\r\n{\r\n \"a\": 1\r\n}\r\n{\r\n \"a\": 2\r\n}"] {
        assert!(read(pretty).unwrap_err().contains("jq -c"), "{pretty}");
    }
    for lines in ["{\"a\": 1}\n{\"a\": 2}\n", "[INFO] one\n[INFO] two\n", "1\n2\n"] {
        assert_eq!(read(lines), Ok(2), "{lines}");
    }
}
