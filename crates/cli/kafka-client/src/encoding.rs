//! Reads text files as editors and shells save them.

const ZERO_WIDTH: [char; 2] = ['\u{feff}', '\u{200b}'];

/// Reads a text in which every character is meant to be visible.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_exactly(bytes).map(|text| without_invisible(&text))
}

/// Reads a properties file, and ends each line with `\n`. A line loses its invisible characters only in front of the
/// value, which may hold a password.
pub fn decode_properties(bytes: &[u8]) -> Result<String, String> {
    let text = decode_exactly(bytes)?.replace("\r\n", "\n").replace('\r', "\n");
    let (mut decoded, mut continues_value) = (String::new(), false);
    for line in text.lines() {
        let content = line.trim_start_matches(is_blank);
        let rest = if continues_value { content } else { after_name(content) };
        decoded.extend([&without_invisible(&line[..line.len() - rest.len()]), rest, "\n"]);
        let is_comment = !continues_value && content.starts_with(['#', '!']);
        continues_value = !is_comment && is_continued(content);
    }
    Ok(decoded)
}

/// Whether a line of properties ends with a backslash that is not escaped, perhaps with blanks behind it.
pub fn is_continued(line: &str) -> bool {
    line.trim_end_matches(is_blank).bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// What follows a property's name: the separator `=` or `:` and the value, or else all behind the first blank.
fn after_name(line: &str) -> &str {
    const SEPARATORS: [char; 2] = ['=', ':'];
    let rest = line.trim_start_matches(|it: char| !it.is_whitespace() && !SEPARATORS.contains(&it));
    match rest.trim_start_matches(is_blank) {
        separated if separated.starts_with(SEPARATORS) => separated,
        _ => rest.strip_prefix(is_blank).unwrap_or(rest),
    }
}

/// Removes the blanks around a property's value. A password loses only those of ASCII, as it does in Kafka's tools.
pub fn trim_property<'a>(name: &str, value: &'a str) -> &'a str {
    if name.ends_with("password") { value.trim_ascii() } else { value.trim_matches(is_blank) }
}

/// Removes the invisible characters that come with copying from web pages.
pub fn without_invisible(text: &str) -> String {
    text.replace(ZERO_WIDTH, "").replace('\u{a0}', " ")
}

/// Whether a character is white space or invisible.
pub fn is_blank(character: char) -> bool {
    character.is_whitespace() || ZERO_WIDTH.contains(&character)
}

/// Reads UTF-16 or UTF-8. Anything else counts as Latin-1, the encoding of Java's properties.
fn decode_exactly(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => utf16(u16::from_be_bytes),
        _ => {
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
            str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
        }
    };
    let text = text.trim_end_matches(['\0', '\u{1a}']);
    if text.contains('\0') {
        return Err("it is not text in UTF-8, UTF-16 or Latin-1".into());
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
