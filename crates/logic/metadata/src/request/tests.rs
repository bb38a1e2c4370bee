//! Tests of what brokers of different releases send each other.

mod samples;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;

use super::wire::{Since, decode, encode};
use super::*;

/// Each line has the first protocol version with these bytes, and the variants in them. `UPDATE_GOLDEN=1` rewrites the
/// file; the lines of a released version must stay as they are.
#[test]
fn the_encoding_of_requests_and_replies_does_not_change() {
    let requests = samples::all::<Request>();
    let since = requests.iter().map(|(variants, request)| (variants[0], request.since_version())).collect();
    let written = lines::<Request>(&since) + &lines::<Result<Reply, SubmitError>>(&since);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/src/testdata/request.golden"), written).unwrap();
    } else {
        let golden = include_str!("../testdata/request.golden");
        written.lines().zip(golden.lines()).for_each(|(written, golden)| assert_eq!(written, golden));
        assert_eq!(written, golden);
    }
}

fn lines<T: Serialize + DeserializeOwned>(since: &BTreeMap<&str, u32>) -> String {
    let (mut lines, mut shown) = (String::new(), BTreeSet::new());
    for (variants, value) in samples::all::<T>() {
        // The enums of an ACL have hundreds of combinations. One line for each of their variants is enough.
        if let Some(request) = variants.iter().find(|name| name.ends_with("Acls")) {
            let before = shown.len();
            shown.extend(variants.iter().map(|variant| (*request, *variant)));
            if shown.len() == before {
                continue;
            }
        }
        let mut seen = BTreeSet::new();
        for version in *variants.iter().find_map(|name| since.get(name)).unwrap_or(&wire::OLDEST_VERSION)..100 {
            let bytes = encode(&value, version);
            assert_eq!(encode(&decode::<T>(&bytes, version).unwrap(), version), bytes);
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            if seen.insert(bytes) {
                lines += &format!("{version} {} {hex}\n", variants.join("/"));
            }
        }
    }
    lines
}

#[test]
fn a_broker_with_one_more_field_and_an_older_broker_understand_each_other() {
    /// A later release's `QuorumVoter`.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Newer {
        node: BrokerId,
        #[serde(with = "Since::<5>")]
        log_dirs: Vec<Uuid>,
        rest: (Option<Uuid>, u64, Option<u64>, Option<u64>),
    }
    let node = BrokerId(2);
    let older =
        QuorumVoter { node, directory_id: None, durable_index: 7, heard_ms_ago: Some(8), caught_up_ms_ago: None };
    let newer = Newer { node, log_dirs: vec![Uuid::max()], rest: (None, 7, Some(8), None) };
    let without = Newer { log_dirs: Vec::new(), ..newer.clone() };
    assert_eq!(decode(&encode(&[&newer; 2], 4), 4), Ok([older; 2]));
    assert_eq!(decode(&encode(&[older; 2], 4), 4), Ok([without.clone(), without]));
    assert_eq!(decode(&encode(&newer, 5), 5), Ok(newer));
}
