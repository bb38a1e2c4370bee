//! The regular expressions that KIP-848 members subscribe with: RE2's syntax, matched against whole topic names.
//!
//! An expression becomes a lazy DFA: a transition is computed when a name first needs it, and costs one step from then
//! on. A full DFA would be too large for ordinary expressions such as `.*-.{16}`. Topic names are ASCII, so the DFA
//! knows no Unicode, whose classes are large and slow to fold.
//!
//! Internal topics can match too. With the classic protocol, librdkafka matches anywhere in a name instead.

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind, Look};

const EXPRESSION_BYTES: usize = 8 << 10;
const NFA_BYTES: usize = 256 << 10;
/// Bounds the time for all names together. A new transition is charged one step for each state of the NFA.
const STEPS: usize = 32 << 20;

/// Made for one pass over a list of names.
#[derive(Debug)]
pub struct Pattern {
    dfa: DFA,
    cache: Cache,
    transitions_left: usize,
}

impl Pattern {
    /// # Errors
    /// The message for the client, if the expression is malformed or too large.
    pub fn compile(expression: &str) -> Result<Pattern, String> {
        if expression.len() > EXPRESSION_BYTES {
            return Err(format!("the regular expression is longer than {EXPRESSION_BYTES} bytes"));
        }
        let mut parser = ParserBuilder::new().unicode(false).utf8(false).octal(true).nest_limit(50).build();
        let syntax = parser.parse(&from_re2(&with_plain_brackets(expression))?).map_err(|error| malformed(&error))?;
        let whole = Hir::concat(vec![syntax, Hir::look(Look::End)]);
        let nfa =
            thompson::Config::new().utf8(false).which_captures(WhichCaptures::None).nfa_size_limit(Some(NFA_BYTES));
        let nfa = thompson::Compiler::new().configure(nfa).build_from_hir(&whole).map_err(too_complex)?;
        let transitions_left = STEPS / nfa.states().len();
        let config = DFA::config().match_kind(MatchKind::All);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).map_err(too_complex)?;
        Ok(Pattern { cache: dfa.create_cache(), dfa, transitions_left })
    }

    /// # Errors
    /// The message for the client, if the names so far have taken too long.
    pub fn matches(&mut self, name: &str) -> Result<bool, String> {
        let Pattern { dfa, cache, transitions_left } = self;
        let mut state = dfa.start_state(cache, &start::Config::new().anchored(Anchored::Yes)).map_err(too_complex)?;
        for byte in name.bytes() {
            // No match ends before the name does, so only the dead state has a tag.
            if state.is_tagged() {
                return Ok(false);
            }
            if dfa.next_state_untagged(cache, state, byte).is_unknown() {
                *transitions_left = transitions_left.checked_sub(1).ok_or_else(|| too_complex(()))?;
            }
            state = dfa.next_state(cache, state, byte).map_err(too_complex)?;
        }
        Ok(dfa.next_eoi_state(cache, state).map_err(too_complex)?.is_match())
    }
}

fn too_complex<E>(_: E) -> String {
    "the regular expression is too complex: use fewer repetitions or alternatives".to_owned()
}

/// The parser's message draws the expression over several lines; the last one has the cause.
fn malformed(error: &regex_syntax::Error) -> String {
    let message = error.to_string();
    let cause = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
    format!("the regular expression is not valid: {cause}")
}

/// Splits off the first character, escape or quotation.
fn split_token(text: &str) -> (&str, &str) {
    let after = |characters| text.char_indices().nth(characters).map(|(at, _)| at);
    let end = match text.as_bytes() {
        [b'\\', b'Q', ..] => text.find(r"\E").map(|at| at + 2),
        [b'\\', b'p' | b'P', b'{', ..] => text.find('}').map(|at| at + 1),
        [b'\\', b'p' | b'P', ..] => after(3),
        [b'\\', ..] => after(2),
        _ => after(1),
    };
    text.split_at(end.unwrap_or(text.len()))
}

/// Escapes what is a plain character within RE2's brackets, but not within the parser's: a dash that makes no range,
/// an opening bracket, and the parser's operators on sets.
fn with_plain_brackets(expression: &str) -> String {
    let (mut rewritten, mut rest) = (String::new(), expression);
    while !rest.is_empty() {
        let (token, after) = if rest.starts_with("[^") { rest.split_at(2) } else { split_token(rest) };
        rewritten.push_str(token);
        rest = after;
        // The first item may be a closing bracket.
        let mut has_item = token.starts_with('[');
        while has_item {
            rest = push_item(rest, &mut rewritten);
            has_item = !rest.is_empty() && !rest.starts_with(']');
        }
    }
    rewritten
}

/// Rewrites one class, character or range within brackets, and returns the text after it.
fn push_item<'a>(text: &'a str, rewritten: &mut String) -> &'a str {
    let escaped = |token| if matches!(token, "-" | "[" | "]" | "&" | "~") { [r"\", token] } else { ["", token] };
    let named = text.strip_prefix("[:").and_then(|name| name.find(":]")).map(|at| text.split_at(at + 4));
    let (first, rest) = named.unwrap_or_else(|| split_token(text));
    rewritten.extend(escaped(first));
    let is_class = named.is_some() || matches!(first.as_bytes(), [b'\\', kind, ..] if b"dDsSwWpP".contains(kind));
    let Some(last) = rest.strip_prefix('-').filter(|last| !is_class && !last.starts_with(']')) else { return rest };
    let (last, rest) = split_token(last);
    rewritten.push('-');
    rewritten.extend(escaped(last));
    rest
}

/// Rewrites what RE2 has and the parser lacks without Unicode: `\Q...\E`, and classes such as `\pL`.
fn from_re2(expression: &str) -> Result<String, String> {
    let mut rewritten = String::new();
    let mut rest = expression;
    while let Some(at) = rest.find('\\') {
        rewritten.push_str(without_foreign_flags(&rest[..at])?);
        rest = &rest[at..];
        let (escape, after) = split_token(rest);
        if let Some(quoted) = escape.strip_prefix(r"\Q") {
            regex_syntax::escape_into(quoted.strip_suffix(r"\E").unwrap_or(quoted), &mut rewritten);
        } else if escape[1..].starts_with(['p', 'P']) {
            rewritten.push_str(&ascii_part(&escape.replace(r"\p{^", r"\P{"))?);
        } else {
            rewritten.push_str(escape);
        }
        rest = after;
    }
    Ok(rewritten + without_foreign_flags(rest)?)
}

/// RE2 has neither flag. `u` would bring Unicode back, and after `x` white space could hide a `u`.
fn without_foreign_flags(unescaped: &str) -> Result<&str, String> {
    let is_foreign = |after: &str| after.chars().take_while(char::is_ascii_alphabetic).any(|flag| "ux".contains(flag));
    match unescaped.split("(?").skip(1).any(is_foreign) {
        true => Err("the regular expression is not valid: unrecognized flag".to_owned()),
        false => Ok(unescaped),
    }
}

/// The ASCII characters of a Unicode class, as a class in brackets. The parser allows those within other brackets.
fn ascii_part(class: &str) -> Result<String, String> {
    // No name has this byte; it keeps the brackets from being empty.
    let mut brackets = String::from(r"[\xFF");
    // A class of one character parses as a literal, but no such character is ASCII.
    if let HirKind::Class(Class::Unicode(class)) = regex_syntax::parse(class).map_err(|error| malformed(&error))?.kind()
    {
        for range in class.iter().take_while(|range| range.start().is_ascii()) {
            let (first, last) = (u32::from(range.start()), u32::from(range.end()).min(0x7F));
            brackets.push_str(&format!(r"\x{first:02X}-\x{last:02X}"));
        }
    }
    Ok(brackets + "]")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_expression_matches_whole_names() {
        for (expression, matching, other) in [
            ("orders", "orders", "orders-eu"),
            ("orders.*", "orders-eu", "old-orders"),
            ("a|ab", "ab", "abb"),
            ("a.*?", "abc", "ba"),
            // librdkafka joins the expressions of a subscription in this way.
            ("(^a.*)|(^b$)", "b", "bb"),
            (r"(?i)log-\d{2,3}", "LOG-123", "log-1"),
            (r"\Qa.b\E-\w+", "a.b-x_1", "axb-x"),
            (r"\\Q|a\.b", "a.b", "Q"),
            (r"\p{Lu}[\pL\pN]+\PL", "Ab1-", "ab1-"),
            (r"\p{^L}+", "12", "1a"),
            (r"a\(?u", "au", "a"),
            (".*orders.*|.*payments.*|.*users.*|.*invoices.*|.*refunds.*", "eu.users.v1", "eu.user.v1"),
            (r".*-[\w-]{36}", "a-123e4567-e89b-12d3-a456-426614174000", "a-123e4567"),
            (r"[\w.-]{1,100}\.[\w.-]{1,100}", "a.b", "ab"),
            (r"[\w-.]+", "a-b.c", "a,b"),
            (r"[\d-a-c]+", "1-b", "d"),
            (r"[^\pL-_]", "1", "-"),
            ("[a-c-e]+", "b-e", "d"),
            ("[[:digit:]-z][+--]", "--", "a-"),
            ("[]a&&b[]+", "ab", "c"),
            (r"\p{Greek}|[[:alpha:]]\b.", "a-", "ab"),
        ] {
            let mut pattern = Pattern::compile(expression).unwrap();
            assert_eq!([matching, other].map(|name| pattern.matches(name)), [Ok(true), Ok(false)], "{expression}");
        }
    }

    #[test]
    fn a_long_list_of_names_is_not_too_expensive() {
        let names: Vec<String> = (0..100).map(|number| format!("team-{}.orders.created.v1", number * 7919)).collect();
        let prefixes: Vec<String> = names.iter().map(|name| format!("(^{name}.*)")).collect();
        for expression in [names.join("|"), prefixes.join("|")] {
            let mut pattern = Pattern::compile(&expression).unwrap();
            assert!(names.iter().all(|name| pattern.matches(name) == Ok(true)));
            assert!((0..100_000).all(|number| pattern.matches(&format!("team-{number}.users")) == Ok(false)));
        }
    }

    #[test]
    fn matching_gives_up_when_names_keep_leading_to_new_states() {
        let mut pattern = Pattern::compile(".*1.{30}|(?:x{1000}){8}").unwrap();
        let refusal = (0..10_000_u64).find_map(|number| pattern.matches(&format!("{number:040b}")).err());
        assert!(refusal.is_some_and(|message| message.contains("too complex")));
    }

    #[test]
    fn malformed_and_expensive_expressions_are_refused() {
        for (expression, cause) in [
            ("a(", "unclosed group"),
            ("a)|(b", "unopened group"),
            ("*", "missing expression"),
            ("(?=a)a", "look-around"),
            (r"a\", "incomplete escape"),
            (r"\p{Nothing}", "not found"),
            (r"(?iu)[\w\W]", "unrecognized flag"),
            ("((a{1000}){1000}){1000}", "too complex"),
            (&format!("{}a{}", "(".repeat(2_000), ")".repeat(2_000)), "nested"),
            (&"a".repeat(10_000), "longer than"),
        ] {
            let message = Pattern::compile(expression).err().unwrap_or_default();
            assert!(message.contains(cause), "{expression}: {message}");
        }
    }

    proptest! {
        #[test]
        fn no_expression_panics(pieces in proptest::collection::vec(0..16_usize, 0..10)) {
            let all = ["\\", "p", "Q", "E", "{", "}", "L", "é", "[", "]", "(", "?", ")", "*", "|", "2"];
            let expression: String = pieces.into_iter().map(|at| all[at]).collect();
            let _ = Pattern::compile(&expression).map(|mut pattern| pattern.matches("pL"));
        }
    }
}
