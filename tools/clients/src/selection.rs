//! Which tests of a suite run: all, or those that `--test` names.

use std::sync::OnceLock;

static CHOSEN: OnceLock<Vec<String>> = OnceLock::new();

pub(crate) fn choose(texts: &[String]) {
    CHOSEN.get_or_init(|| texts.to_vec());
}

/// A test runs if its name contains one of these texts. Empty: all tests run.
pub(crate) fn texts() -> &'static [String] {
    CHOSEN.get().map_or(&[], Vec::as_slice)
}

pub(crate) fn includes(test: &str) -> bool {
    texts().is_empty() || texts().iter().any(|text| test.contains(text))
}
