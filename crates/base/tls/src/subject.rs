//! A certificate's subject as Java's `X500Principal.getName()` writes it (RFC 2253), because that is the name in Kafka's ACLs.

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Oid;
use x509_parser::parse_x509_certificate;

use crate::der::{self, Field};

const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// None: the certificate is malformed.
pub fn subject(certificate: &CertificateDer) -> Option<String> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let part = |set: &Field| {
        let attributes: Option<Vec<String>> = der::fields(set.content).iter().map(attribute).collect();
        Some(attributes?.join("+"))
    };
    let parts: Option<Vec<String>> = der::inside(parsed.subject().as_raw()).iter().rev().map(part).collect();
    Some(parts?.join(","))
}

fn attribute(pair: &Field) -> Option<String> {
    let [oid, value] = der::fields(pair.content)[..] else { return None };
    let oid = Oid::new(oid.content.into()).to_id_string();
    let keyword = KEYWORDS.iter().find(|known| known.0 == oid).map(|known| known.1);
    Some(match (keyword, text(&value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        _ => {
            let hex: String = value.whole.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{hex}", keyword.unwrap_or(&oid))
        }
    })
}

/// Malformed text counts as none: replacement characters would give two subjects one name.
fn text(value: &Field) -> Option<String> {
    match value.tag {
        // UTF8String, PrintableString, IA5String, GeneralString
        0x0c | 0x13 | 0x16 | 0x1b => String::from_utf8(value.content.to_vec()).ok(),
        // TeletexString
        0x14 => Some(value.content.iter().map(|&byte| byte as char).collect()),
        // BMPString
        0x1e => match value.content.as_chunks() {
            (units, []) => {
                char::decode_utf16(units.iter().map(|&it| u16::from_be_bytes(it))).collect::<Result<_, _>>().ok()
            }
            _ => None,
        },
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let blank = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blank).len()..text.trim_end_matches(blank).len();
    let mut escaped = String::new();
    for (index, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&index) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}
