//! Checks that docs/reference/compatibility.md lists exactly the APIs that the code serves.
//!
//! `UPDATE_TRANSCRIPTS=1 cargo test the_compatibility_page` updates the list.

use std::fmt::Write;
use std::path::Path;
use std::{env, fs};

use super::super::TABLE;

const PAGE: &str = "../../../docs/reference/compatibility.md";
const BEGIN: &str = "<!-- from crates/broker/api/src/lib.rs -->\n";
const END: &str = "<!-- end -->\n";

#[test]
fn the_compatibility_page_lists_every_served_api_and_its_versions() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
    // Included, so that `cargo xtask check` runs this test after an edit of the page.
    let page = include_str!("../../../../../docs/reference/compatibility.md");
    let (before, rest) = page.split_once(BEGIN).expect("the list begins");
    let (listed, after) = rest.split_once(END).expect("the list ends");
    let mut served = String::from("| API | Versions |\n|---|---|\n");
    for api in TABLE {
        writeln!(served, "| {:?} | {}–{} |", api.key, api.min, api.max).expect("a string takes all");
    }
    if env::var_os("UPDATE_TRANSCRIPTS").is_some() {
        fs::write(&path, format!("{before}{BEGIN}{served}{END}{after}")).expect("it can be written");
    } else {
        assert_eq!(listed, served, "{PAGE} is not up to date");
    }
}
