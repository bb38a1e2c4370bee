//! Turns a Kerberos principal into a user name, by `sasl.kerberos.principal.to.local.rules`.
//!
//! ```text
//! RULE:[2:$1@$0](.*@EXAMPLE.COM)s/@.*//L, DEFAULT
//!       | |      |              |       '- the result in lower or upper case
//!       | |      |              '- a replacement of the first match, or with g of all
//!       | |      '- a pattern that the whole text must match
//!       | '- makes a text from the realm ($0) and the components
//!       '- the number of components: kafka/host@EXAMPLE.COM has two
//! ```
//! The first rule that applies decides. `DEFAULT` applies to the default realm, and gives the first component.

use regex::Regex;

use super::java::{self, CaseConversion, TemplatePart, parse_replacement, replace};

const SYNTAX_HINT: &str = "write DEFAULT or RULE:[N:format](pattern)s/pattern/replacement/, perhaps followed by g and \
                           by L or U. As in Kafka, a rule cannot contain a comma, nor its first pattern a bracket \
                           that closes a group";

#[derive(Debug)]
pub struct NameRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Format {
        components: usize,
        format: Vec<TemplatePart>,
        filter: Option<Regex>,
        substitution: Option<Substitution>,
        case: CaseConversion,
    },
}

/// The `s/pattern/replacement/` part of a rule.
#[derive(Debug)]
struct Substitution {
    pattern: Regex,
    replacement: Vec<TemplatePart>,
    matches_max: usize,
}

impl NameRules {
    pub fn parse(text: &str) -> Result<NameRules, String> {
        let parse =
            |(rule, number): (&str, usize)| Rule::parse(rule.trim()).map_err(|why| format!("rule {number}: {why}"));
        text.split(',').zip(1..).map(parse).collect::<Result<_, _>>().map(NameRules)
    }

    /// Whether all rules are `DEFAULT`, so that none can apply unless Kerberos has a default realm.
    pub fn needs_default_realm(&self) -> bool {
        self.0.iter().all(|rule| matches!(rule, Rule::Default))
    }

    pub fn user_name(&self, principal: &str, default_realm: Option<&str>) -> Result<String, &'static str> {
        const MALFORMED_PRINCIPAL: &str = "the principal is neither NAME@REALM nor NAME/HOST@REALM";
        let (name, realm) = principal.split_once('@').ok_or(MALFORMED_PRINCIPAL)?;
        let realm_and_components = Vec::from_iter([realm].into_iter().chain(name.split('/')));
        // Backslashes are refused, because an escaped / or @ would be part of a component and not a separator.
        if realm_and_components.len() > 3 || realm.contains(['/', '@']) || principal.contains('\\') {
            return Err(MALFORMED_PRINCIPAL);
        }
        if principal.contains(java::CASE_FOLDED_TO_ASCII) {
            return Err("the principal has a long s or a Kelvin sign, which a rule could mistake for s or k");
        }
        match self.0.iter().find_map(|rule| rule.apply(&realm_and_components, default_realm)) {
            None => {
                Err("no rule of sasl.kerberos.principal.to.local.rules matches; DEFAULT admits only the default realm")
            }
            Some(user) if user.contains(['/', '@']) => {
                Err("a rule of sasl.kerberos.principal.to.local.rules leaves a / or @ in the name")
            }
            Some(user) => Ok(user),
        }
    }
}

impl Rule {
    fn parse(mut rest: &str) -> Result<Rule, String> {
        if rest == "DEFAULT" {
            return Ok(Rule::Default);
        }
        let components =
            take_delimited(&mut rest, "RULE:[", ':').and_then(|count| count.parse().ok()).ok_or(SYNTAX_HINT)?;
        let format = parse_format(take_delimited(&mut rest, "", ']').ok_or(SYNTAX_HINT)?, components)?;
        let filter =
            take_delimited(&mut rest, "(", ')').map(compile_partial_and_whole).transpose()?.map(|(_, whole)| whole);
        let substitution =
            take_delimited(&mut rest, "s/", '/').map(|pattern| Substitution::parse(pattern, &mut rest)).transpose()?;
        let case = CaseConversion::of_flag(rest.strip_prefix('/').unwrap_or(rest)).ok_or(SYNTAX_HINT)?;
        Ok(Rule::Format { components, format, filter, substitution, case })
    }

    /// Returns the user name, if this rule applies to the principal.
    fn apply(&self, realm_and_components: &[&str], default_realm: Option<&str>) -> Option<String> {
        let Rule::Format { components, format, filter, substitution, case } = self else {
            return (Some(realm_and_components[0]) == default_realm).then(|| realm_and_components[1].to_owned());
        };
        if *components != realm_and_components.len() - 1 {
            return None;
        }
        let text = TemplatePart::expand(format, |index| realm_and_components[index]);
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&text)) {
            return None;
        }
        Some(case.apply(match substitution {
            Some(Substitution { pattern, replacement, matches_max }) => {
                replace(&text, pattern, replacement, *matches_max)
            }
            None => text,
        }))
    }
}

impl Substitution {
    fn parse(pattern: &str, rest: &mut &str) -> Result<Substitution, String> {
        let (pattern, _) = compile_partial_and_whole(pattern)?;
        let replacement = parse_replacement(take_delimited(rest, "", '/').ok_or(SYNTAX_HINT)?, &pattern)?;
        if replacement.iter().any(|part| matches!(part, TemplatePart::MissingGroup)) {
            return Err("the replacement names a group that the pattern lacks".into());
        }
        let matches_max = if rest.starts_with('g') { usize::MAX } else { 1 };
        *rest = rest.strip_prefix('g').unwrap_or(rest);
        Ok(Substitution { pattern, replacement, matches_max })
    }
}

fn compile_partial_and_whole(pattern: &str) -> Result<(Regex, Regex), String> {
    if let Some(construct) = java::incompatible_construct(pattern) {
        return Err(format!("the pattern {pattern:?} has {construct}, which would give other users than in Kafka"));
    }
    let mut pattern = pattern.to_owned();
    // In Java, classes such as `\p{Alpha}` match only ASCII characters, so replace them with the ASCII classes of the
    // crate `regex`.
    for class in
        ["Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper", "XDigit"]
    {
        for (letter, negation) in [('p', ""), ('P', "^")] {
            pattern = pattern
                .replace(&format!("\\{letter}{{{class}}}"), &format!("[[:{negation}{}:]]", class.to_lowercase()));
        }
    }
    java::compile_partial_and_whole(&pattern)
}

/// If `rest` begins with `opening`, takes the text from there to the first `closing`.
fn take_delimited<'a>(rest: &mut &'a str, opening: &str, closing: char) -> Option<&'a str> {
    let (taken, after) = rest.strip_prefix(opening)?.split_once(closing)?;
    *rest = after;
    Some(taken)
}

fn parse_format(text: &str, component_count: usize) -> Result<Vec<TemplatePart>, String> {
    let mut pieces = text.split('$');
    let mut parts = Vec::from_iter(pieces.next().unwrap_or_default().chars().map(TemplatePart::Literal));
    for piece in pieces {
        let (digits, literal) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
        let index = digits.parse().ok().filter(|index| *index <= component_count);
        parts.push(TemplatePart::Group(
            index.ok_or_else(|| format!("the format can name only $0 to ${component_count}"))?,
        ));
        parts.extend(literal.chars().map(TemplatePart::Literal));
    }
    Ok(parts)
}
