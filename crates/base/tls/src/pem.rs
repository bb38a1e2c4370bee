//! Splits PEM into its blocks. It takes what editors, shells and settings files make of PEM: any line ends or none, `\n` spelled
//! out, a byte order mark, UTF-16, and any text between the blocks.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

pub(crate) struct Block {
    pub(crate) label: String,
    /// None: it is encrypted in OpenSSL's old way, with a `DEK-Info` header.
    pub(crate) der: Option<Vec<u8>>,
}

/// The text of a file, if it has the beginning of a block.
pub(crate) fn text(bytes: &[u8]) -> Option<String> {
    // PEM is ASCII, so UTF-16 in either byte order differs only by its zeros.
    let text: String = bytes.iter().filter(|byte| matches!(byte, 1..0x80 | 0xa0)).map(|&byte| byte as char).collect();
    let text = text.replace('\u{a0}', " ");
    text.contains(BEGIN).then_some(text)
}

/// The error continues a sentence about the file.
pub(crate) fn blocks(text: &str) -> Result<Vec<Block>, String> {
    let is_label =
        |label: &str| label.len() <= 40 && label.bytes().all(|it| matches!(it, b'A'..=b'Z' | b'0'..=b'9' | b' '));
    let block = |(number, part): (usize, &str)| {
        let damaged = |how: &str| format!("is damaged or incomplete: its PEM block {number} {how}; copy it again");
        let (label, rest) = part
            .split_once(DASHES)
            .filter(|(label, _)| is_label(label))
            .ok_or_else(|| damaged("has a malformed BEGIN line"))?;
        let (body, _) = rest
            .split_once(&format!("-----END {label}-----"))
            .ok_or_else(|| damaged(&format!("has no line -----END {label}-----")))?;
        let der = match body.contains("DEK-Info:") {
            true => None,
            false => Some(base64(body).ok_or_else(|| damaged(&format!("({label}) is not base64")))?),
        };
        Ok(Block { label: label.to_owned(), der })
    };
    text.split(BEGIN).enumerate().skip(1).map(block).collect()
}

pub(crate) fn base64(text: &str) -> Option<Vec<u8>> {
    let mut text = text.replace("\\n", "").replace("\\r", "");
    text.retain(|it| !it.is_whitespace() && it != '\\');
    STANDARD.decode(text).ok()
}

pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("{BEGIN}{label}{DASHES}\n{lines}-----END {label}{DASHES}\n")
}
