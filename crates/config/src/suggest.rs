//! Finds the known name that is most similar to an unknown one.
//!
//! *Which core*: any. *Why*: a misspelt setting is refused, and the operator should not have to search for the right
//! name.

/// The candidate most similar to `word`; `None` if no candidate is similar enough.
pub(crate) fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = normal(word);
    let edits_max = (word.chars().count() / 3).max(2);
    candidates
        .into_iter()
        .map(|candidate| (strsim::osa_distance(&word, &normal(candidate)), candidate))
        .filter(|(edits, _)| *edits <= edits_max)
        .min_by_key(|(edits, _)| *edits)
        .map(|(_, candidate)| candidate)
}

/// Returns `; did you mean X?`, or an empty string if no candidate is similar enough.
pub(crate) fn hint<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    nearest(word, candidates).map_or_else(String::new, |name| format!("; did you mean {name}?"))
}

/// Normalises a name so that comparisons ignore case and the choice of separator.
fn normal(word: &str) -> String {
    word.chars().map(|c| if c == '_' || c == '-' { '.' } else { c.to_ascii_lowercase() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 4] = ["num.partitions", "log.retention.ms", "log.retention.minutes", "kafka-port"];

    #[test]
    fn a_misspelt_name_finds_the_intended_one() {
        assert_eq!(nearest("num.partition", NAMES), Some("num.partitions"));
        assert_eq!(nearest("log.retenton.ms", NAMES), Some("log.retention.ms"));
        assert_eq!(nearest("KAFKA_PORT", NAMES), Some("kafka-port"));
        assert_eq!(nearest("kakfa-prot", NAMES), Some("kafka-port"));
    }

    #[test]
    fn a_word_far_from_all_names_gets_no_suggestion() {
        assert_eq!(nearest("frobnicate", NAMES), None);
        assert_eq!(nearest("x", NAMES), None);
        assert_eq!(hint("x", NAMES), "");
    }
}
