//! Checks that a test which does not run cannot count as passed.
//!
//! Rules: a test does not return early. An ignored test lists needs that the gate can probe, or names the command that
//!   runs it.
//! Not here: skips that no scanner sees, such as a test whose whole body is in an `if`.

use super::Finding;
use super::source::Source;
use crate::runner::Need;

const RETURNS: &str = "a test that returns early counts as passed: let it fail, or give it #[ignore = \"reason\"]";
const NO_REASON: &str =
    "an ignored test lists needs that the gate knows (docs/internals/testing.md), or names a cargo command";

pub(crate) fn in_source(source: &Source) -> Vec<Finding> {
    let finding = |at, what: &str| Finding::new(&source.file, source.line(at), what);
    // In these files, the body of a test is often a function that several tests share.
    let is_black_box = source.file.starts_with("tests/black_box")
        && !source.file.with_extension("").starts_with("tests/black_box/support");
    let tests: Vec<_> = source.tests().collect();
    let returns = Source::words(&source.code, "return").filter(|at| {
        let value = source.code[at + "return".len()..].trim_start();
        let is_in_test = tests.iter().any(|test| test.contains(at));
        (is_in_test || is_black_box) && is_nothing(value) || is_in_test && is_call(value)
    });
    let ignores = source.code.match_indices("#[ignore").map(|(at, _)| at).filter(|at| {
        let reason = source.text[*at..].strip_prefix("#[ignore = \"").and_then(|rest| rest.split('"').next());
        !reason.is_some_and(|reason| Need::listed_in(reason).is_some() || reason.contains("cargo "))
    });
    returns.map(|at| finding(at, RETURNS)).chain(ignores.map(|at| finding(at, NO_REASON))).collect()
}

/// Whether the code after a `return` gives no value. A `return` with a value belongs to a closure in the test.
fn is_nothing(code: &str) -> bool {
    code.starts_with([';', ',', '}']) || code.starts_with("Ok(())")
}

/// Whether the code calls a function or a macro, as in `return println!("skipped")`.
fn is_call(code: &str) -> bool {
    let rest = code.trim_start_matches(|character: char| character.is_ascii_lowercase() || character == '_');
    rest.len() < code.len() && rest.starts_with(['(', '!'])
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn count(file: &str, text: &str) -> usize {
        in_source(&Source::new(Path::new(file), text)).len()
    }

    #[test]
    fn a_test_may_not_return_early() {
        let in_a_test = |body| count("src/a.rs", &format!("#[test]\nfn a() {{ {body} }}\nfn b() {{ return; }}"));
        for body in ["if a { return; }", "let Some(a) = b else { return };", "return Ok(());", "return skip(\"a\");"] {
            assert_eq!(in_a_test(body), 1, "{body}");
        }
        for body in ["wait(|| { return None; });", "wait(|| { return Some(a); });", "b(\"return;\");"] {
            assert_eq!(in_a_test(body), 0, "{body}");
        }
    }

    #[test]
    fn nor_may_a_function_that_black_box_tests_share() {
        assert_eq!(count("tests/black_box/a.rs", "fn a() { return; }"), 1);
        assert_eq!(count("tests/black_box/support/a.rs", "fn a() { return; }"), 0);
    }

    #[test]
    fn an_ignored_test_lists_known_needs_or_names_its_command() {
        let with = |attribute| count("src/a.rs", &format!("#[test]\n#[{attribute}]\nfn a() {{}}"));
        assert_eq!(with("ignore"), 1);
        assert_eq!(with("ignore = \"is flaky\""), 1);
        assert_eq!(with("ignore = \"needs luck\""), 1);
        assert_eq!(with("ignore = \"needs mounts, FUSE\""), 0);
        assert_eq!(with("ignore = \"takes minutes: cargo xtask outages\""), 0);
    }
}
