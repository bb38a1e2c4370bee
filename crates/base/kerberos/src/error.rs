//! Why a call of the library has failed, with a remedy for the common causes.

use std::fmt;

/// The text of an error is truncated to this length, because the library quotes names from a ticket, which any client
/// can make up.
const CHARACTERS_MAX: usize = 400;

/// The base of the Kerberos library's error codes. It adds this to the codes of RFC 4120, 7.5.9, and numbers its own
/// after those.
const FIRST_CODE: u32 = 0x96c7_3a00;
pub(crate) const SERVICE_UNKNOWN: u32 = 7;
const BAD_INTEGRITY: u32 = 31;
pub(crate) const TICKET_EXPIRED: u32 = 32;
const TICKET_NOT_YET_VALID: u32 = 33;
const REPLAY: u32 = 34;
const NOT_US: u32 = 35;
const CLOCK_SKEW: u32 = 37;
const BAD_KEY_VERSION: u32 = 44;
/// The keytab lacks the key. This also happens while the keytab is being rewritten.
const NO_KEY: u32 = 45;
const OTHER_OWNER: u32 = 141;
pub(crate) const KDC_UNREACHABLE: u32 = 156;
pub(crate) const NO_CACHE: u32 = 195;

/// A failure of Kerberos. Its text is short and has no control characters, so it is safe to log.
#[derive(Debug)]
pub struct Error {
    text: String,
    /// The GSSAPI minor status, which is a Kerberos error code or an errno. It is 0 if the error has none.
    minor: u32,
    /// Whether a file, such as the keytab, could not be used.
    is_about_file: bool,
}

impl Error {
    pub(crate) fn new(text: &str) -> Error {
        let printable = text.chars().map(|c| if c.is_control() { '?' } else { c });
        Error { text: printable.take(CHARACTERS_MAX).collect(), minor: 0, is_about_file: false }
    }

    pub(crate) fn of_library(text: &str, minor: u32) -> Error {
        const ERRNO_MAX: u32 = 4095;
        Error { minor, is_about_file: (1..=ERRNO_MAX).contains(&minor), ..Error::new(text) }
    }

    /// Puts `context` before the library's text.
    pub(crate) fn with_context(self, context: &str) -> Error {
        let text = Error::new(&format!("{context}: {}", self.text)).text;
        Error { text, ..self }
    }

    pub(crate) fn of_unreadable_keytab(text: &str) -> Error {
        Error { is_about_file: true, ..Error::new(text) }
    }

    pub(crate) fn of_silent_kdc() -> Error {
        Error::of_library(
            "the ticket has expired, and the KDC is down or refuses the keytab",
            FIRST_CODE + KDC_UNREACHABLE,
        )
    }

    /// The Kerberos error code, comparable with the constants of this module; `None` if the error has none.
    pub(crate) fn code(&self) -> Option<u32> {
        self.minor.checked_sub(FIRST_CODE)
    }

    /// Whether trying again may help. As in Kafka, a replayed token and a ticket that is not valid yet count as
    /// temporary.
    pub fn is_transient(&self) -> bool {
        self.is_about_file || matches!(self.code(), Some(KDC_UNREACHABLE | NO_KEY | REPLAY | TICKET_NOT_YET_VALID))
    }

    fn remedy(&self) -> Option<&'static str> {
        Some(match self.code()? {
            SERVICE_UNKNOWN | NOT_US => {
                "the service or host name is wrong: compare sasl.kerberos.service.name and the broker's address with its keytab"
            }
            BAD_INTEGRITY => "the token is damaged, or the keytab has another key than the KDC",
            TICKET_EXPIRED | NO_CACHE | OTHER_OWNER => "the client needs a new ticket, from `kinit` or a keytab",
            KDC_UNREACHABLE => "check the KDC and krb5.conf",
            TICKET_NOT_YET_VALID | CLOCK_SKEW => "synchronise the clocks of the client, the broker and the KDC",
            NO_KEY => "the keytab is damaged or lacks this key: see `klist -k` and `chronik-server check`",
            BAD_KEY_VERSION => "the keytab needs each key version for which clients hold tickets",
            _ => return None,
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.remedy().map_or(Ok(()), |remedy| write!(f, "; {remedy}"))
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_made_up_name_neither_forges_nor_floods_a_log_line() {
        let shown = Error::of_library(&"a\n\x1b".repeat(9_000), FIRST_CODE + TICKET_EXPIRED).to_string();
        assert_eq!(shown, "a??".repeat(133) + "a; the client needs a new ticket, from `kinit` or a keytab");
    }
}
