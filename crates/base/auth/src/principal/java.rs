//! Regular expressions and their replacement texts in Java's syntax, for the rules that users bring from Kafka.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;

/// The long s and the Kelvin sign. In a pattern with `(?i)`, the crate `regex` lets them match the ASCII letters s and
/// k. Java does not.
pub(super) const CASE_FOLDED_TO_ASCII: [char; 2] = ['\u{17f}', '\u{212a}'];

const TRAILING_BACKSLASH_ERROR: &str = "a pattern or replacement ends with a backslash";

/// One element of a replacement text such as `guest-$1`.
#[derive(Clone, Copy, Debug)]
pub(super) enum TemplatePart {
    Literal(char),
    Group(usize),
    /// A reference such as `$7` to a capture group that the pattern lacks. It is written out as literal text.
    MissingGroup,
}

impl TemplatePart {
    pub(super) fn expand<'a>(parts: &[TemplatePart], group_text: impl Fn(usize) -> &'a str) -> String {
        let mut text = String::new();
        for part in parts {
            match *part {
                TemplatePart::Literal(c) => text.push(c),
                TemplatePart::Group(index) => text += group_text(index),
                TemplatePart::MissingGroup => text.push('$'),
            }
        }
        text
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum CaseConversion {
    Same,
    Lower,
    Upper,
}

impl CaseConversion {
    pub(super) fn of_flag(flag: &str) -> Option<CaseConversion> {
        match flag {
            "" => Some(CaseConversion::Same),
            "L" => Some(CaseConversion::Lower),
            "U" => Some(CaseConversion::Upper),
            _ => None,
        }
    }

    pub(super) fn apply(self, name: String) -> String {
        match self {
            CaseConversion::Same => name,
            CaseConversion::Lower => name.to_lowercase(),
            CaseConversion::Upper => name.to_uppercase(),
        }
    }
}

/// Replaces up to `matches_max` matches of `pattern` in `subject`, as Java does. Unlike the crate `regex`, Java also
/// replaces an empty match that directly follows another match.
pub(super) fn replace(subject: &str, pattern: &Regex, replacement: &[TemplatePart], matches_max: usize) -> String {
    let mut name = String::new();
    let mut copied = 0;
    let mut next = Some(0);
    for _ in 0..matches_max {
        let Some(groups) = next.and_then(|start| pattern.captures_at(subject, start)) else { break };
        let found = groups.get_match();
        name += &subject[copied..found.start()];
        name += &TemplatePart::expand(replacement, |index| groups.get(index).map_or("", |group| group.as_str()));
        copied = found.end();
        let skipped = if found.is_empty() { subject[copied..].chars().next().map(char::len_utf8) } else { Some(0) };
        next = skipped.map(|bytes| copied + bytes);
    }
    name + &subject[copied..]
}

/// Compiles a pattern in Java's syntax, after rewriting the escapes that mean something else to the crate `regex`.
/// Returns the pattern, and a variant of it that matches only a whole subject.
pub(super) fn compile_partial_and_whole(java_pattern: &str) -> Result<(Regex, Regex), String> {
    let mut pattern = String::new();
    let mut chars = java_pattern.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            pattern.push(c);
            continue;
        }
        match chars.next().ok_or(TRAILING_BACKSLASH_ERROR)? {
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
        format!("cannot use the pattern {java_pattern:?}: {cause}")
    })
}

/// Describes a construct in the pattern that the crate `regex` accepts, but interprets differently from Java. Returns
/// `None` if the pattern has no such construct.
pub(super) fn incompatible_construct(java_pattern: &str) -> Option<&'static str> {
    static CHARACTER_CLASS: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\[\^?\]?[^\]]*\]"));
    static POSSESSIVE_QUANTIFIER: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"[*+?}]\+"));
    static POSIX_CLASS: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\[:\^?[a-z]+:\]"));
    let masked = mask_escapes(java_pattern);
    let is_in_class = |text| CHARACTER_CLASS.find_iter(&masked).any(|class| class.as_str().contains(text));
    if POSIX_CLASS.is_match(&masked) {
        Some("a class such as [[:alpha:]]")
    } else if is_in_class("--") || is_in_class("~~") {
        Some("-- or ~~ in a class")
    } else if POSSESSIVE_QUANTIFIER.is_match(&CHARACTER_CLASS.replace_all(&masked, "_")) {
        Some("a possessive quantifier such as *+")
    } else if has_flag(java_pattern, 'U') {
        Some("the flag (?U)")
    } else if has_flag(java_pattern, 'i')
        && (!java_pattern.is_ascii() || java_pattern.contains(r"\u") || java_pattern.contains(r"\x"))
    {
        Some("(?i) with letters outside ASCII")
    } else {
        None
    }
}

/// Whether the pattern has the flag in a group such as `(?i)` or `(?is:…)`.
pub(super) fn has_flag(java_pattern: &str, flag: char) -> bool {
    static FLAG_GROUP: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\(\?[a-zA-Z-]+[:)]"));
    FLAG_GROUP.find_iter(&mask_escapes(java_pattern)).any(|flags| flags.as_str().contains(flag))
}

fn mask_escapes(java_pattern: &str) -> Cow<'_, str> {
    static ESCAPES: LazyLock<Regex> = LazyLock::new(|| constant_regex(r"\\Q.*?(\\E|$)|\\[pPx]\{.*?\}|\\."));
    ESCAPES.replace_all(java_pattern, "_")
}

fn constant_regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

pub(super) fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<TemplatePart>, String> {
    let mut parts = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        parts.push(match c {
            '\\' => TemplatePart::Literal(chars.next().ok_or(TRAILING_BACKSLASH_ERROR)?),
            '$' => {
                let (part, rest) = parse_group_reference(chars.as_str(), pattern)?;
                chars = rest.chars();
                part
            }
            _ => TemplatePart::Literal(c),
        });
    }
    Ok(parts)
}

/// Parses the reference to a capture group that follows a `$` in a replacement, and returns it with the remaining text.
/// `$12` means group 12 if the pattern has that group, and otherwise group 1 followed by `2`. As in Kafka, the
/// reference stays literal text if the pattern has neither group.
fn parse_group_reference<'a>(text: &'a str, pattern: &Regex) -> Result<(TemplatePart, &'a str), String> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        let index = pattern.capture_names().position(|known| known == Some(name));
        return Ok((
            TemplatePart::Group(index.ok_or_else(|| format!("the pattern has no group named {name:?}"))?),
            rest,
        ));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    if digits == 0 {
        return Err("a $ in the replacement must name a group, as in $1; write \\$ for the character".into());
    }
    let group = (1..=digits).rev().find_map(|length| {
        let index = text[..length].parse().ok().filter(|index| *index < pattern.captures_len())?;
        Some((TemplatePart::Group(index), &text[length..]))
    });
    Ok(group.unwrap_or((TemplatePart::MissingGroup, text)))
}
