//! Why a call of the library has failed, with a remedy for the common causes.

use std::fmt;

/// The text of an error is truncated to this length, because the library quotes names from a ticket, which any client
/// can make up.
const TEXT_CHARACTERS_MAX: usize = 400;

/// The lowest error code of the Kerberos library. The library reports an error of RFC 4120, 7.5.9, as this base plus
/// the error's number; its own errors have higher numbers. The constants below are relative to this base.
const ERROR_CODE_BASE: u32 = 0x96c7_3a00;
pub(crate) const SERVICE_UNKNOWN: u32 = 7;
pub(crate) const CLIENT_REVOKED: u32 = 18;
pub(crate) const PREAUTHENTICATION_FAILED: u32 = 24;
const BAD_INTEGRITY: u32 = 31;
pub(crate) const TICKET_EXPIRED: u32 = 32;
const TICKET_NOT_YET_VALID: u32 = 33;
const REPLAYED_TOKEN: u32 = 34;
const TICKET_FOR_OTHER_SERVICE: u32 = 35;
const CLOCK_SKEW: u32 = 37;
const UNKNOWN_PATH_OF_REALMS: u32 = 43;
const BAD_KEY_VERSION: u32 = 44;
/// This error also occurs while the keytab is being rewritten.
const KEY_NOT_IN_KEYTAB: u32 = 45;
const PRINCIPAL_NOT_IN_CACHE: u32 = 141;
pub(crate) const KDC_UNREACHABLE: u32 = 156;
pub(crate) const NO_TICKET_CACHE: u32 = 195;

/// A failure of Kerberos. Its text is short and has no control characters, so it is safe to log.
#[derive(Clone, Debug)]
pub struct Error {
    text: String,
    /// The GSSAPI minor status, which is a Kerberos error code or an errno. It is 0 if the error has none.
    minor_status: u32,
    /// Whether a file, such as the keytab, could not be used.
    is_file_error: bool,
}

impl Error {
    pub(crate) fn new(text: &str) -> Error {
        let printable = text.chars().map(|c| if c.is_control() { '?' } else { c });
        Error { text: printable.take(TEXT_CHARACTERS_MAX).collect(), minor_status: 0, is_file_error: false }
    }

    pub(crate) fn of_library(text: &str, minor_status: u32) -> Error {
        const ERRNO_MAX: u32 = 4095;
        Error { minor_status, is_file_error: (1..=ERRNO_MAX).contains(&minor_status), ..Error::new(text) }
    }

    /// Prefixes the error's text with `context`.
    pub(crate) fn with_context(self, context: &str) -> Error {
        let text = Error::new(&format!("{context}: {}", self.text)).text;
        Error { text, ..self }
    }

    pub(crate) fn of_unreadable_keytab(text: &str) -> Error {
        Error { is_file_error: true, ..Error::new(text) }
    }

    pub(crate) fn of_failed_ticket_renewal() -> Error {
        Error::of_library(
            "the ticket has expired, and the KDC is down or refuses the keytab",
            ERROR_CODE_BASE + KDC_UNREACHABLE,
        )
    }

    /// The Kerberos error code, comparable with the constants of this module; `None` if the error has none.
    pub(crate) fn kerberos_code(&self) -> Option<u32> {
        self.minor_status.checked_sub(ERROR_CODE_BASE)
    }

    /// Whether trying again may help. As in Kafka, a replayed token and a ticket that is not valid yet count as
    /// temporary.
    pub fn is_transient(&self) -> bool {
        self.is_file_error
            || matches!(
                self.kerberos_code(),
                Some(KDC_UNREACHABLE | KEY_NOT_IN_KEYTAB | REPLAYED_TOKEN | TICKET_NOT_YET_VALID)
            )
    }

    fn remedy(&self) -> Option<&'static str> {
        Some(match self.kerberos_code()? {
            SERVICE_UNKNOWN | TICKET_FOR_OTHER_SERVICE => {
                "the service or host name is wrong: compare sasl.kerberos.service.name and the broker's address with its keytab"
            }
            BAD_INTEGRITY => {
                "the token is damaged, or the keytab has another key than the KDC: compare `klist -k` with `kvno`"
            }
            TICKET_EXPIRED | NO_TICKET_CACHE | PRINCIPAL_NOT_IN_CACHE => {
                "the client needs a new ticket, from `kinit` or a keytab"
            }
            PREAUTHENTICATION_FAILED => "the client's keytab is outdated: compare `klist -k` with `kvno`",
            UNKNOWN_PATH_OF_REALMS => {
                "the ticket has passed a third realm: list it under [capaths] in the broker's krb5.conf"
            }
            KDC_UNREACHABLE => "check the KDC and krb5.conf",
            TICKET_NOT_YET_VALID | CLOCK_SKEW => "synchronise the clocks of the client, the broker and the KDC",
            KEY_NOT_IN_KEYTAB => "the keytab is damaged or lacks this key: see `klist -k` and `chronik-server check`",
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
    fn a_ticket_that_has_passed_a_third_realm_gets_the_remedy() {
        let error = Error::of_library("Illegal cross-realm ticket", 0x96c7_3a2b);
        assert!(error.to_string().contains("[capaths]") && !error.is_transient());
    }

    #[test]
    fn a_made_up_name_neither_forges_nor_floods_a_log_line() {
        let shown = Error::of_library(&"a\n\x1b".repeat(9_000), ERROR_CODE_BASE + TICKET_EXPIRED).to_string();
        assert_eq!(shown, "a??".repeat(133) + "a; the client needs a new ticket, from `kinit` or a keytab");
    }
}
