//! Reads text files as editors and shells save them.

/// Reads a text in which every character is meant to be visible.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_exactly(bytes).map(|text| without_invisible(&text))
}

/// Removes the invisible characters that come with copying from web pages.
pub(crate) fn without_invisible(text: &str) -> String {
    text.replace(['\u{feff}', '\u{200b}'], "").replace('\u{a0}', " ")
}

/// Reads UTF-16, UTF-8 or else Latin-1, which is what Java reads.
pub(crate) fn decode_exactly(bytes: &[u8]) -> Result<String, String> {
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
