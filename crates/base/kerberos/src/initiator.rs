//! The client's side of SASL GSSAPI, whose messages [`auth::sasl::gssapi`] draws.
//!
//! *Invariants*: a login succeeds only after the broker has proved that it has the service's key. Tickets from a keytab
//! stay in this process, and never replace those in the user's cache.

use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use auth::misplaced::shown;
use auth::sasl::gssapi::NO_SECURITY_LAYER;

use crate::Error;
use crate::acceptor::check_readable;
use crate::error::{
    CLIENT_REVOKED, KDC_UNREACHABLE, NO_TICKET_CACHE, PREAUTHENTICATION_FAILED, SERVICE_UNKNOWN, TICKET_EXPIRED,
};
use crate::gss::{Context, Credential, CredentialUsage, Name};

/// The settings of a Kerberos client: who logs in, and at which service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Initiator {
    pub service: String,
    /// The client's principal. `None` means the first one in the keytab, or the owner of the ticket cache.
    pub principal: Option<String>,
    pub keytab: Option<PathBuf>,
    /// The ticket cache, which is used if there is no keytab. `None` means the library's default.
    pub ticket_cache: Option<PathBuf>,
}

/// A key that the KDC has refused. It is not tried again until its keytab changes, because each failure counts towards
/// locking the account.
struct Refusal {
    initiator: Initiator,
    keytab_changed: Option<SystemTime>,
    error: Error,
}

impl Initiator {
    /// Begins a login at the broker `host`, and returns it with the first message to send. With a keytab, the library
    /// gets new tickets when the old ones expire.
    pub fn begin(&self, host: &str) -> Result<(Login, Vec<u8>), Error> {
        /// The lock makes logins begin one at a time. Otherwise each of many new connections would ask the KDC for a ticket,
        /// and would reset the shared ticket cache while the other connections use it.
        static REFUSALS: Mutex<Vec<Refusal>> = Mutex::new(Vec::new());
        let mut refusals = REFUSALS.lock().unwrap_or_else(PoisonError::into_inner);
        let keytab_changed = self.keytab.as_ref().and_then(|keytab| fs::metadata(keytab).ok()?.modified().ok());
        refusals.retain(|it| it.initiator != *self || it.keytab_changed == keytab_changed);
        if let Some(refusal) = refusals.iter().find(|it| it.initiator == *self) {
            return Err(refusal.error.clone());
        }
        let service = &self.service;
        // Try the host as it is written, as the Java client does, and then its canonical name, as librdkafka does.
        let mut names = Name::of_exact_host(service, host)?;
        names.push(Name::of_service(&format!("{service}@{host}"))?);
        let mut errors = Vec::new();
        for name in names {
            let error = match self.begin_with_service(name) {
                Ok(begun) => return Ok(begun),
                Err(error) => error,
            };
            match error.kerberos_code() {
                Some(PREAUTHENTICATION_FAILED) => {
                    refusals.push(Refusal { initiator: self.clone(), keytab_changed, error: error.clone() });
                    return Err(error);
                }
                Some(KDC_UNREACHABLE | CLIENT_REVOKED) => return Err(error),
                _ => errors.push(error),
            }
        }
        Err(self.clarify_error(errors.swap_remove(0), host))
    }

    /// The principal as which this client logs in.
    pub fn owner(&self) -> Result<String, Error> {
        self.acquire_credential()?.owner()?.to_text()
    }

    /// Rewrites the library's misleading errors. If the library fails to get a ticket with a keytab, its error blames
    /// the ticket cache and omits the cause. If the service is unknown, its error may name another realm's KDC instead
    /// of the service.
    fn clarify_error(&self, error: Error, host: &str) -> Error {
        match (&self.keytab, error.kerberos_code()) {
            (Some(_), Some(TICKET_EXPIRED)) => Error::of_failed_ticket_renewal(),
            (Some(keytab), Some(NO_TICKET_CACHE)) => {
                let principal = self.principal.as_deref().unwrap_or("any principal");
                Error::new(&format!("the keytab {} has no key for {principal}; see `klist -k`", shown(keytab)))
            }
            (_, Some(SERVICE_UNKNOWN)) => error.with_context(&format!("no ticket for {}/{host}", self.service)),
            _ => error,
        }
    }

    fn begin_with_service(&self, service: Name) -> Result<(Login, Vec<u8>), Error> {
        let credential = self.acquire_credential()?;
        let mut context = Context::new();
        let token = context.initiate(&credential, &service, None)?;
        Ok((Login { context, credential, service, expected_message: ExpectedMessage::Proof }, token))
    }

    fn acquire_credential(&self) -> Result<Credential, Error> {
        let store = match &self.keytab {
            Some(keytab) => {
                check_readable(keytab).map_err(|why| Error::of_unreadable_keytab(&why))?;
                let cache = format!("MEMORY:{:?} {}", self.principal, keytab.display());
                vec![(c"client_keytab", format!("FILE:{}", keytab.display())), (c"ccache", cache)]
            }
            None => Vec::from_iter(self.ticket_cache.iter().map(|cache| (c"ccache", cache.display().to_string()))),
        };
        let name = self.principal.as_deref().map(Name::of_principal).transpose()?;
        Credential::acquire(name.as_ref(), CredentialUsage::Initiate, &store)
    }
}

pub struct Login {
    context: Context,
    credential: Credential,
    service: Name,
    expected_message: ExpectedMessage,
}

/// The message that a login expects next from the broker.
enum ExpectedMessage {
    Proof,
    Offer,
    Success,
}

impl Login {
    /// Returns the client's answer to the broker's message, or `None` if the login has succeeded. An error ends the
    /// login.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.answer_as(message, "")
    }

    /// As [`Login::answer`], but asks to act as another user.
    pub fn answer_as(&mut self, message: &[u8], authorization_id: &str) -> Result<Option<Vec<u8>>, Error> {
        match self.expected_message {
            ExpectedMessage::Proof => {
                let empty = self.context.initiate(&self.credential, &self.service, Some(message))?;
                self.expected_message = ExpectedMessage::Offer;
                Ok(Some(empty))
            }
            ExpectedMessage::Offer => {
                if self.context.verify(message)?.first().is_none_or(|layers| layers & NO_SECURITY_LAYER[0] == 0) {
                    return Err(Error::new("the broker demands that Kerberos protects every request"));
                }
                self.expected_message = ExpectedMessage::Success;
                self.context.sign(&[&NO_SECURITY_LAYER, authorization_id.as_bytes()].concat()).map(Some)
            }
            ExpectedMessage::Success => Ok(None),
        }
    }
}
