//! Reads the value of `sasl.jaas.config`: `MODULE required name="value" ...;`.
//!
//! *Invariants*: no error quotes the text, because it holds a password.

use std::collections::BTreeMap;
use std::path::PathBuf;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The options of the login module. Its class is not checked: `sasl.mechanism` says how to log in.
pub fn options(text: &str) -> Result<BTreeMap<String, String>, &'static str> {
    let mut rest = Rest(text);
    rest.word().ok_or("it does not begin with a login module; quotes around the whole value must go")?;
    let flag = rest.word().filter(|flag| FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag)));
    flag.ok_or("`required` must follow the login module")?;
    let mut options = BTreeMap::new();
    // Java insists on the semicolon, but the meaning is clear without it.
    while !rest.take(';') && !rest.is_empty() {
        let name = rest.word().filter(|_| rest.take('=')).ok_or("an option is not name=\"value\"")?;
        options.insert(name.to_owned(), rest.value()?);
    }
    if rest.is_empty() { Ok(options) } else { Err("text follows the semicolon; a client has one login module") }
}

/// Returns the JAAS entry `text` with its `keyTab` and `ticketCache` paths replaced by `replace_path`. Returns `None`
/// if no path has changed, or if `text` is not valid.
pub(crate) fn with_replaced_paths(text: &str, replace_path: impl Fn(&str) -> Option<PathBuf>) -> Option<String> {
    let given = options(text).ok()?;
    let mut changed = given.clone();
    for name in ["keyTab", "ticketCache"] {
        let path = given.get(name).and_then(|path| replace_path(path));
        changed.extend(path.map(|path| (name.to_owned(), path.display().to_string())));
    }
    let written = String::from_iter(changed.iter().map(|(name, value)| format!(" {name}={}", quoted(value))));
    let module = Rest(text).word()?;
    (changed != given).then(|| format!("{module} required{written};"))
}

pub(crate) fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', r"\\").replace('"', "\\\""))
}

/// The text that has not been read yet.
struct Rest<'a>(&'a str);

impl<'a> Rest<'a> {
    /// Skips blanks and comments.
    fn skip(&mut self) {
        loop {
            self.0 = self.0.trim_start();
            let end = match self.0.get(..2) {
                Some("/*") => "*/",
                Some("//") => "\n",
                _ => return,
            };
            self.0 = self.0[2..].split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn is_empty(&mut self) -> bool {
        self.skip();
        self.0.is_empty()
    }

    fn take(&mut self, mark: char) -> bool {
        self.skip();
        self.0.strip_prefix(mark).inspect(|rest| self.0 = rest).is_some()
    }

    fn word(&mut self) -> Option<&'a str> {
        self.skip();
        let end = self.0.find(|it: char| it.is_whitespace() || "=;\"'".contains(it)).unwrap_or(self.0.len());
        let word;
        (word, self.0) = self.0.split_at(end);
        (!word.is_empty()).then_some(word)
    }

    fn value(&mut self) -> Result<String, &'static str> {
        let Some(quote) = ['"', '\''].into_iter().find(|quote| self.take(*quote)) else {
            return self.word().map(str::to_owned).ok_or("an option has no value");
        };
        let (mut value, mut characters) = (String::new(), self.0.chars());
        let mut next = || characters.next().ok_or("a quote is not closed");
        loop {
            value.push(match next()? {
                '\\' => match next()? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                },
                character if character == quote => break,
                character => character,
            });
        }
        self.0 = characters.as_str();
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn options_are_read_as_people_write_them() {
        for text in [
            r#"a.b.ScramLoginModule required username="al ice" password="p;=\"w";"#,
            "M REQUIRED\n username = 'al ice' /* x=\"y\" */ password='p;=\"w' ; // the end",
            r#"M required serviceName=kafka password="p;=\"w"username="al ice""#,
        ] {
            let options = options(text).unwrap();
            assert_eq!((&*options["username"], &*options["password"]), ("al ice", "p;=\"w"), "{text}");
        }
    }

    #[test]
    fn broken_text_is_refused() {
        for text in ["", "M", "\"M required;\"", "M a=b;", "M required a;", "M required a=;", "M required a=\"b;"] {
            assert!(options(text).is_err(), "{text}");
        }
        assert!(options("M required; N required;").is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

        #[test]
        fn any_value_survives_quoting(name in "[a-z.]{1,9}", value in "(.|[\"'\\\\;=/*\n]){0,12}") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let text = format!("M required {name}=\"{quoted}\";");
            prop_assert_eq!(options(&text), Ok(BTreeMap::from([(name, value)])));
        }

        #[test]
        fn no_text_panics_or_makes_up_options(text in "(M required )?(a=|[\"'\\\\;=/* \nuä😀]|.){0,24}") {
            prop_assert!(options(&text).map_or(0, |options| options.len()) <= text.matches('=').count());
            let pairs = crate::properties::parse(text.as_bytes());
            prop_assert!(pairs.map_or(0, |pairs| pairs.len()) <= text.split(['\n', '\r']).count());
        }
    }
}
