//! Finds the known name that is most similar to an unknown one.
//!
//! *Which core*: any. *Why*: a misspelt setting is refused, and the operator should not have to search for the right
//! name.

/// No known name is half as long.
const WORD_BYTES_MAX: usize = 256;

/// The candidate most similar to `word`; `None` if no candidate is similar enough.
pub(crate) fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > WORD_BYTES_MAX {
        return None;
    }
    let word = normal(word);
    let (length, letters) = (word.chars().count(), letters_of(&word));
    let edits_max = (length / 3).max(2);
    // The distance takes quadratic time, and the controller checks thousands of names for one request.
    let may_be_near =
        |candidate: &&str| candidate.len().abs_diff(length) <= edits_max && surplus(candidate, letters) <= edits_max;
    candidates
        .into_iter()
        .filter(may_be_near)
        .map(|candidate| (strsim::osa_distance(&word, &normal(candidate)), candidate))
        .filter(|(edits, _)| *edits <= edits_max)
        .min_by_key(|(edits, _)| *edits)
        .map(|(_, candidate)| candidate)
}

/// Returns `; did you mean X?`, or an empty string if no candidate is similar enough.
pub(crate) fn hint<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    nearest(word, candidates).map_or_else(String::new, |name| format!("; did you mean {name}?"))
}

/// How often each letter occurs.
fn letters_of(word: &str) -> [i16; 26] {
    let mut counts = [0; 26];
    word.bytes().filter(u8::is_ascii_lowercase).for_each(|letter| counts[usize::from(letter - b'a')] += 1);
    counts
}

/// The number of letters that `word` has beyond these. Each takes an edit.
fn surplus(word: &str, letters: [i16; 26]) -> usize {
    letters_of(word).into_iter().zip(letters).map(|(has, other)| usize::try_from(has - other).unwrap_or(0)).sum()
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

    #[test]
    fn a_long_word_is_not_compared() {
        assert_eq!(nearest(&"n".repeat(30_000), std::iter::from_fn(|| panic!("it is compared"))), None);
    }
}
