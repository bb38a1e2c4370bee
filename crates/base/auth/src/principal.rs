//! Turns the subject of a client's certificate into a user name, by `ssl.principal.mapping.rules`.
//!
//! ```text
//! RULE:^CN=(.*?),OU=Services,.*$/$1/L, RULE:^CN=(.*?),.*$/guest-$1/, DEFAULT
//! ```
//! The first rule whose pattern matches the whole subject decides. `DEFAULT` keeps the subject. Patterns and replacements
//! are written as in Java, because users bring them from Kafka. Look-around and back references are refused.
//!
//! As in Kafka, the rule then replaces every match that a search finds, which need not be the match of the whole subject:
//! `.*` also matches the empty end, so `RULE:.*/a/` gives `aa`. ACLs that users bring name such principals.

#[cfg(test)]
mod tests;

use regex::Regex;
use regex_syntax::hir::Look;

#[derive(Clone, Debug)]
pub struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, pattern: Regex, replacement: Vec<Part>, case: Case },
}

#[derive(Clone, Copy, Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Same,
    Lower,
    Upper,
}

const SYNTAX: &str = "write DEFAULT or RULE:pattern/replacement/, perhaps followed by L or U, and \\/ for a slash";

impl Rules {
    /// No rule at all means `DEFAULT`.
    pub fn parse(text: &str) -> Result<Rules, String> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                return Ok(Rules(if rules.is_empty() { vec![Rule::Default] } else { rules }));
            }
            let (rule, after) = Rule::parse(rest).map_err(|error| format!("rule {}: {error}", rules.len() + 1))?;
            rules.push(rule);
            rest = after;
        }
    }

    /// A warning about the first rule that may replace less or more than the whole subject.
    pub fn doubt(&self) -> Option<String> {
        let is_loose = |rule: &Rule| matches!(rule, Rule::Replace { pattern, .. } if !is_anchored(pattern.as_str()));
        let number = self.0.iter().position(is_loose)? + 1;
        Some(format!(
            "ssl.principal.mapping.rules: rule {number} replaces every match in a subject, as in Kafka, so it may give \
             another user name than the ACLs expect; to replace the whole subject once, write ^(?:PATTERN)$"
        ))
    }

    /// `None` if no rule matches, or if the name would have control characters. Only an empty subject may give an
    /// empty name.
    pub fn apply(&self, subject: &str) -> Option<String> {
        let name = self.0.iter().find_map(|rule| rule.apply(subject))?;
        ((subject.is_empty() || !name.is_empty()) && !name.contains(char::is_control)).then_some(name)
    }
}

impl Rule {
    /// The first rule of `text`, and what follows its comma.
    fn parse(text: &str) -> Result<(Rule, &str), String> {
        let Some(rest) = text.strip_prefix("RULE:") else {
            let (word, rest) = text.split_once(',').unwrap_or((text, ""));
            return if word.trim_end() == "DEFAULT" { Ok((Rule::Default, rest)) } else { Err(SYNTAX.into()) };
        };
        let (pattern, rest) = split_at_slash(rest).ok_or(SYNTAX)?;
        let (replacement, rest) = split_at_slash(rest).ok_or(SYNTAX)?;
        let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
        let case = match flag.trim_end() {
            "" => Case::Same,
            "L" => Case::Lower,
            "U" => Case::Upper,
            _ => return Err(SYNTAX.into()),
        };
        let (pattern, whole) = compile(pattern)?;
        let replacement = parse_replacement(replacement, &pattern)?;
        Ok((Rule::Replace { whole, pattern, replacement, case }, rest))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Rule::Replace { whole, pattern, replacement, case } = self else { return Some(subject.into()) };
        let name = whole.is_match(subject).then(|| replace_all(subject, pattern, replacement))?;
        Some(match case {
            Case::Same => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        })
    }
}

/// Whether each match of the pattern spans the whole text.
fn is_anchored(pattern: &str) -> bool {
    regex_syntax::parse(pattern).is_ok_and(|it| {
        it.properties().look_set_prefix().contains(Look::Start) && it.properties().look_set_suffix().contains(Look::End)
    })
}

/// Java's `replaceAll`. Unlike that of `regex`, it also replaces an empty match that directly follows another match.
fn replace_all(subject: &str, pattern: &Regex, replacement: &[Part]) -> String {
    let (mut name, mut copied, mut next) = (String::new(), 0, Some(0));
    while let Some(groups) = next.and_then(|start| pattern.captures_at(subject, start)) {
        let found = groups.get_match();
        name += &subject[copied..found.start()];
        for part in replacement {
            match *part {
                Part::Literal(c) => name.push(c),
                Part::Group(index) => name.extend(groups.get(index).map(|group| group.as_str())),
            }
        }
        copied = found.end();
        let skipped = if found.is_empty() { subject[copied..].chars().next().map(char::len_utf8) } else { Some(0) };
        next = skipped.map(|bytes| copied + bytes);
    }
    name + &subject[copied..]
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let position = text.bytes().position(|byte| {
        let ends = byte == b'/' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })?;
    Some((&text[..position], &text[position + 1..]))
}

/// Rewrites the escapes that mean something else to `regex` than to Java, so that a rule admits the same subjects.
/// Returns the pattern, and one that matches only a whole subject.
fn compile(java: &str) -> Result<(Regex, Regex), String> {
    let mut pattern = String::new();
    let mut chars = java.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            pattern.push(c);
            continue;
        }
        match chars.next().ok_or(SYNTAX)? {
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
    // First alone: `a)|(b` would pass between the anchors, and escape them.
    Regex::new(&pattern).and_then(|alone| Ok((alone, Regex::new(&format!("\\A(?:{pattern})\\z"))?))).map_err(|error| {
        let error = error.to_string();
        let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("cannot use the pattern {java:?}: {cause}")
    })
}

fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        parts.push(match c {
            '\\' => Part::Literal(chars.next().ok_or(SYNTAX)?),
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

/// What follows a `$`. A number takes as many digits as name a group; as in Kafka, it stays text if no group has it.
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
    Ok(group.unwrap_or((Part::Literal('$'), text)))
}
