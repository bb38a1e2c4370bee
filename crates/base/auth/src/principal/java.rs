//! Regular expressions and their replacement texts in Java's syntax, for the rules that users bring from Kafka.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

/// The long s and the Kelvin sign. With `(?i)`, `regex` takes them for s and k, and Java does not.
pub(super) const FOLDED_INTO_ASCII: [char; 2] = ['\u{17f}', '\u{212a}'];

const LAST_BACKSLASH: &str = "a pattern or replacement ends with a backslash";

/// One element of a replacement text.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Literal(char),
    Group(usize),
    /// A `$` before a number for which the pattern has no capture group.
    MissingGroup,
}

impl Part {
    pub(super) fn join<'a>(parts: &[Part], group: impl Fn(usize) -> &'a str) -> String {
        let mut text = String::new();
        for part in parts {
            match *part {
                Part::Literal(c) => text.push(c),
                Part::Group(index) => text += group(index),
                Part::MissingGroup => text.push('$'),
            }
        }
        text
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Case {
    Same,
    Lower,
    Upper,
}

impl Case {
    pub(super) fn of_flag(flag: &str) -> Option<Case> {
        match flag {
            "" => Some(Case::Same),
            "L" => Some(Case::Lower),
            "U" => Some(Case::Upper),
            _ => None,
        }
    }

    pub(super) fn apply(self, name: String) -> String {
        match self {
            Case::Same => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }
    }
}

/// Replaces up to `matches_max` matches of `pattern` in `subject`, as Java does. Unlike the crate `regex`, Java also
/// replaces an empty match that directly follows another match.
pub(super) fn replace(subject: &str, pattern: &Regex, replacement: &[Part], matches_max: usize) -> String {
    let mut name = String::new();
    let mut copied = 0;
    let mut next = Some(0);
    for _ in 0..matches_max {
        let Some(groups) = next.and_then(|start| pattern.captures_at(subject, start)) else { break };
        let found = groups.get_match();
        name += &subject[copied..found.start()];
        name += &Part::join(replacement, |index| groups.get(index).map_or("", |group| group.as_str()));
        copied = found.end();
        let skipped = if found.is_empty() { subject[copied..].chars().next().map(char::len_utf8) } else { Some(0) };
        next = skipped.map(|bytes| copied + bytes);
    }
    name + &subject[copied..]
}

/// Compiles a pattern in Java's syntax, after rewriting the escapes that mean something else to the crate `regex`.
/// Returns the pattern, and a variant of it that matches only a whole subject.
pub(super) fn compile(java: &str) -> Result<(Regex, Regex), String> {
    let mut pattern = String::new();
    let mut chars = java.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            pattern.push(c);
            continue;
        }
        match chars.next().ok_or(LAST_BACKSLASH)? {
            'd' => pattern += "[[:digit:]]",
            'D' => pattern += "[[:^digit:]]",
            's' => pattern += "[[:space:]]",
            'S' => pattern += "[[:^space:]]",
            'w' => pattern += "[[:word:]]",
            'W' => pattern += "[[:^word:]]",
            'Q' => {
                let (quoted, rest) = chars.as_str().split_once("\\E").unwrap_or((chars.as_str(), ""));
                pattern += &regex::escape(quoted);
                chars = rest.chars();
            }
            literal @ ('<' | '>') => pattern.push(literal),
            other => pattern.extend(['\\', other]),
        }
    }
    // Compile the pattern without anchors first. An unbalanced one such as `a)|(b` would be valid inside `\A(?:…)\z`,
    // and escape the anchors.
    Regex::new(&pattern).and_then(|alone| Ok((alone, Regex::new(&format!("\\A(?:{pattern})\\z"))?))).map_err(|error| {
        let error = error.to_string();
        let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("cannot use the pattern {java:?}: {cause}")
    })
}

/// Names a construct of the pattern that `regex` accepts too, but with another meaning than Java gives it.
pub(super) fn foreign_construct(java: &str) -> Option<&'static str> {
    static CLASSES: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\[\^?\]?[^\]]*\]"));
    static POSSESSIVE: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"[*+?}]\+"));
    static POSIX_CLASS: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\[:\^?[a-z]+:\]"));
    let unescaped = without_escapes(java);
    let is_in_class = |text| CLASSES.find_iter(&unescaped).any(|class| class.as_str().contains(text));
    if POSIX_CLASS.is_match(&unescaped) {
        Some("a class such as [[:alpha:]]")
    } else if is_in_class("--") || is_in_class("~~") {
        Some("-- or ~~ in a class")
    } else if POSSESSIVE.is_match(&CLASSES.replace_all(&unescaped, "_")) {
        Some("a possessive quantifier such as *+")
    } else if has_flag(java, 'U') {
        Some("the flag (?U)")
    } else if has_flag(java, 'i') && (!java.is_ascii() || java.contains(r"\u") || java.contains(r"\x")) {
        Some("(?i) with letters outside ASCII")
    } else {
        None
    }
}

/// Whether the pattern has the flag in a group such as `(?i)` or `(?is:…)`.
pub(super) fn has_flag(java: &str, flag: char) -> bool {
    static FLAGS: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\(\?[a-zA-Z-]+[:)]"));
    FLAGS.find_iter(&without_escapes(java)).any(|flags| flags.as_str().contains(flag))
}

fn without_escapes(java: &str) -> Cow<'_, str> {
    static ESCAPES: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\\Q.*?(\\E|$)|\\[pPx]\{.*?\}|\\."));
    ESCAPES.replace_all(java, "_")
}

fn constant_regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

pub(super) fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        parts.push(match c {
            '\\' => Part::Literal(chars.next().ok_or(LAST_BACKSLASH)?),
            '$' => {
                let (part, rest) = parse_reference(chars.as_str(), pattern)?;
                chars = rest.chars();
                part
            }
            _ => Part::Literal(c),
        });
    }
    Ok(parts)
}

/// Parses the group reference after a `$` in a replacement, and returns it with the remaining text. A number takes as
/// many digits as still name a group. As in Kafka, it stays literal text if no group has that number.
fn parse_reference<'a>(text: &'a str, pattern: &Regex) -> Result<(Part, &'a str), String> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        let index = pattern.capture_names().position(|known| known == Some(name));
        return Ok((Part::Group(index.ok_or_else(|| format!("the pattern has no group named {name:?}"))?), rest));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    if digits == 0 {
        return Err("a $ in the replacement must name a group, as in $1; write \\$ for the character".into());
    }
    let group = (1..=digits).rev().find_map(|length| {
        let index = text[..length].parse().ok().filter(|index| *index < pattern.captures_len())?;
        Some((Part::Group(index), &text[length..]))
    });
    Ok(group.unwrap_or((Part::MissingGroup, text)))
}
