//! The regular expressions that KIP-848 members subscribe with: RE2's syntax, matched against whole topic names.
//!
//! An expression becomes a DFA, so a match takes one step for each byte of the name, whatever a client has written.
//! All other work is in `compile`, which gives up at the limits below. Topic names are ASCII, so the DFA knows no
//! Unicode, whose classes are large and slow to fold.

use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson::{self, NFA, State, WhichCaptures};
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, HirKind};

const EXPRESSION_BYTES: usize = 8 << 10;
const NFA_BYTES: usize = 256 << 10;
const DFA_BYTES: usize = 1 << 20;
/// Bounds the sets of NFA states that the DFA is built from.
const DETERMINIZE_BYTES: usize = 192 << 10;
/// Bounds the time, which the library cannot do: visits of NFA states while the DFA is built, about.
const STEPS: usize = 8 << 20;

#[derive(Clone, Debug)]
pub struct Pattern(dense::DFA<Vec<u32>>);

impl Pattern {
    /// # Errors
    /// The message for the client, if the expression is malformed or too expensive.
    pub fn compile(expression: &str) -> Result<Pattern, String> {
        if expression.len() > EXPRESSION_BYTES {
            return Err(format!("the regular expression is longer than {EXPRESSION_BYTES} bytes"));
        }
        let mut parser = ParserBuilder::new().unicode(false).utf8(false).octal(true).nest_limit(50).build();
        let syntax = parser.parse(&from_re2(expression)?).map_err(|error| malformed(&error))?;
        let too_complex = || "the regular expression is too complex: use fewer repetitions or alternatives".to_owned();
        let nfa =
            thompson::Config::new().utf8(false).which_captures(WhichCaptures::None).nfa_size_limit(Some(NFA_BYTES));
        let nfa = thompson::Compiler::new().configure(nfa).build_from_hir(&syntax).map_err(|_| too_complex())?;
        let dfa = dense::Config::new()
            .start_kind(StartKind::Anchored)
            // Otherwise `a|ab` would stop at its first alternative, and miss "ab".
            .match_kind(MatchKind::All)
            .accelerate(false)
            // Each transition, of four bytes, may follow every empty edge of the NFA.
            .dfa_size_limit(Some(DFA_BYTES.min(STEPS / (1 + empty_edges(&nfa)) * 4)))
            // Each set is gone through once for each class of bytes.
            .determinize_size_limit(Some(DETERMINIZE_BYTES.min(STEPS / nfa.byte_classes().alphabet_len())));
        dense::Builder::new().configure(dfa).build_from_nfa(&nfa).map(Pattern).map_err(|_| too_complex())
    }

    pub fn matches(&self, topic: &str) -> bool {
        let dfa = &self.0;
        dfa.start_state(&start::Config::new().anchored(Anchored::Yes)).is_ok_and(|start| {
            let end = topic.bytes().fold(start, |state, byte| dfa.next_state(state, byte));
            dfa.is_match_state(dfa.next_eoi_state(end))
        })
    }

    pub fn heap_bytes(&self) -> usize {
        self.0.memory_usage()
    }
}

/// The edges that consume no input.
fn empty_edges(nfa: &NFA) -> usize {
    let edges = |state: &State| match state {
        State::Union { alternates } => alternates.len(),
        State::BinaryUnion { .. } => 2,
        other => usize::from(other.is_epsilon()),
    };
    nfa.states().iter().map(edges).sum()
}

/// The parser's message draws the expression over several lines; the last one has the cause.
fn malformed(error: &regex_syntax::Error) -> String {
    let message = error.to_string();
    let cause = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
    format!("the regular expression is not valid: {cause}")
}

/// Rewrites what RE2 has and the parser lacks without Unicode: `\Q...\E`, and classes such as `\pL`.
fn from_re2(expression: &str) -> Result<String, String> {
    let mut rewritten = String::new();
    let mut rest = expression;
    while let Some(at) = rest.find('\\') {
        rewritten.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            regex_syntax::escape_into(literal, &mut rewritten);
            rest = after;
            continue;
        }
        let is_class = rest[1..].starts_with(['p', 'P']);
        let end = if is_class && rest[2..].starts_with('{') {
            rest.find('}').map(|at| at + 1)
        } else {
            rest.char_indices().nth(if is_class { 3 } else { 2 }).map(|(at, _)| at)
        };
        let (escape, after) = rest.split_at(end.unwrap_or(rest.len()));
        rewritten.push_str(&if is_class { ascii_part(escape)? } else { escape.to_owned() });
        rest = after;
    }
    rewritten.push_str(rest);
    // RE2 has neither flag. `u` would bring Unicode back, and after `x` white space could hide a `u`.
    let is_foreign = |after: &str| after.chars().take_while(char::is_ascii_alphabetic).any(|flag| "ux".contains(flag));
    if rewritten.split("(?").skip(1).any(is_foreign) {
        return Err("the regular expression is not valid: unrecognized flag".to_owned());
    }
    Ok(rewritten)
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
            (r"\p{Greek}|[[:alpha:]]\b.", "a-", "ab"),
        ] {
            let pattern = Pattern::compile(expression).unwrap();
            assert!(pattern.matches(matching) && !pattern.matches(other), "{expression}");
        }
    }

    #[test]
    fn a_long_list_of_names_is_not_too_expensive() {
        let names: Vec<String> = (0..100).map(|number| format!("team-{}.orders.created.v1", number * 7919)).collect();
        let pattern = Pattern::compile(&names.join("|")).unwrap();
        assert!(names.iter().all(|name| pattern.matches(name)));
        let prefixes: Vec<String> = names[..30].iter().map(|name| format!("(^{name}.*)")).collect();
        assert!(Pattern::compile(&prefixes.join("|")).unwrap().matches("team-0.orders.created.v12"));
    }

    #[test]
    fn malformed_and_expensive_expressions_are_refused() {
        let many_classes: String = (0..=255).step_by(2).map(|byte| format!(r"\x{byte:02X}")).collect();
        for (expression, cause) in [
            ("a(", "unclosed group"),
            ("a)|(b", "unopened group"),
            ("*", "missing expression"),
            ("(?=a)a", "look-around"),
            (r"a\", "incomplete escape"),
            (r"\p{Nothing}", "not found"),
            (r"(?iu)[\w\W]", "unrecognized flag"),
            ("((a{1000}){1000}){1000}", "too complex"),
            (".*a.{40}", "too complex"),
            ("(.?){1000}", "too complex"),
            // Its DFA is small, but each transition leads through thousands of NFA states.
            (&format!("a{{0,100}}[^a](?:(?:b*){{1000}}){{3}}|[{many_classes}]"), "too complex"),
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
            let _ = Pattern::compile(&expression).map(|pattern| pattern.matches("pL"));
        }
    }
}
