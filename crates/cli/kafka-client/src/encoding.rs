//! Reads the text files that users write.

/// Reads UTF-8, or UTF-16 with a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed || text.contains('\0') {
        return Err("it is not text in UTF-8: save it in that encoding".to_owned());
    }
    Ok(text.into_owned())
}
