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

mod java;
pub mod kerberos;
#[cfg(test)]
mod tests;

use regex::Regex;
use regex_syntax::hir::Look;

use java::{CaseConversion, TemplatePart, compile_partial_and_whole, parse_replacement, replace};

#[derive(Clone, Debug)]
pub struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace {
        whole: Regex,
        pattern: Regex,
        replacement: Vec<TemplatePart>,
        case: CaseConversion,
        ignores_case: bool,
        incompatible_construct: Option<&'static str>,
    },
}

const SYNTAX_HINT: &str = "write DEFAULT or RULE:pattern/replacement/, perhaps followed by L or U, and \\/ for a slash";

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

    /// Returns a warning if a rule may give other user names than its author expects.
    pub fn doubt(&self) -> Option<String> {
        self.warning_about_java_syntax().or_else(|| self.warning_about_missing_anchors())
    }

    /// Returns a warning if a rule's pattern means something else here than in Java. Such a rule is not refused,
    /// because existing ACLs may rely on the names that it gives here.
    fn warning_about_java_syntax(&self) -> Option<String> {
        self.0.iter().zip(1..).find_map(|(rule, number)| match rule {
            Rule::Replace { incompatible_construct: Some(construct), .. } => Some(format!(
                "ssl.principal.mapping.rules: rule {number} has {construct}, so it may admit other subjects and give \
                 other user names than in Kafka; write the pattern without that"
            )),
            _ => None,
        })
    }

    fn warning_about_missing_anchors(&self) -> Option<String> {
        let is_loose = |rule: &Rule| matches!(rule, Rule::Replace { pattern, .. } if !is_anchored(pattern.as_str()));
        let number = self.0.iter().position(is_loose)? + 1;
        Some(format!(
            "ssl.principal.mapping.rules: rule {number} replaces every match in a subject, as in Kafka, so it may give \
             another user name than the ACLs expect; to replace the whole subject once, write ^(?:PATTERN)$"
        ))
    }

    /// Maps the subject of a certificate to a user name. Returns `None` if no rule matches, if the name has control
    /// characters, or if the name is empty although the subject is not. If a rule has `(?i)`, it also returns `None`
    /// for a subject with a long s or a Kelvin sign, which that rule could mistake for s or k.
    pub fn apply(&self, subject: &str) -> Option<String> {
        let ignores_case = |rule: &Rule| matches!(rule, Rule::Replace { ignores_case: true, .. });
        if self.0.iter().any(ignores_case) && subject.contains(java::CASE_FOLDED_TO_ASCII) {
            return None;
        }
        let name = self.0.iter().find_map(|rule| rule.apply(subject))?;
        ((subject.is_empty() || !name.is_empty()) && !name.contains(char::is_control)).then_some(name)
    }
}

impl Rule {
    /// The first rule of `text`, and what follows its comma.
    fn parse(text: &str) -> Result<(Rule, &str), String> {
        let Some(rest) = text.strip_prefix("RULE:") else {
            let (word, rest) = text.split_once(',').unwrap_or((text, ""));
            return if word.trim_end() == "DEFAULT" { Ok((Rule::Default, rest)) } else { Err(SYNTAX_HINT.into()) };
        };
        let (pattern, rest) = split_at_slash(rest).ok_or(SYNTAX_HINT)?;
        let (replacement, rest) = split_at_slash(rest).ok_or(SYNTAX_HINT)?;
        let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
        let case = CaseConversion::of_flag(flag.trim_end()).ok_or(SYNTAX_HINT)?;
        let incompatible_construct = java::incompatible_construct(pattern);
        let ignores_case = java::has_flag(pattern, 'i');
        let (pattern, whole) = compile_partial_and_whole(pattern)?;
        let replacement = parse_replacement(replacement, &pattern)?;
        Ok((Rule::Replace { whole, pattern, replacement, case, ignores_case, incompatible_construct }, rest))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Rule::Replace { whole, pattern, replacement, case, .. } = self else { return Some(subject.into()) };
        let name = whole.is_match(subject).then(|| replace(subject, pattern, replacement, usize::MAX))?;
        Some(case.apply(name))
    }
}

/// Whether each match of the pattern spans the whole text.
fn is_anchored(pattern: &str) -> bool {
    regex_syntax::parse(pattern).is_ok_and(|it| {
        it.properties().look_set_prefix().contains(Look::Start) && it.properties().look_set_suffix().contains(Look::End)
    })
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
