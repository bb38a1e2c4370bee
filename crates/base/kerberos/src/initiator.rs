//! The client's side of SASL GSSAPI, whose messages [`auth::sasl::gssapi`] draws.
//!
//! *Invariants*: a login succeeds only after the broker has proved that it has the service's key. Tickets from a keytab
//! stay in this process, and never replace those in the user's cache.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use auth::misplaced::shown;
use auth::sasl::gssapi::NO_SECURITY_LAYER;

use crate::Error;
use crate::acceptor::check_readable;
use crate::error::{KDC_UNREACHABLE, NO_CACHE, SERVICE_UNKNOWN, TICKET_EXPIRED};
use crate::gss::{Context, Credential, Name, Usage};

/// Who logs in, and at which service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Initiator {
    pub service: String,
    /// `None`: the first one in the keytab, or the owner of the cache.
    pub principal: Option<String>,
    pub keytab: Option<PathBuf>,
    /// Used if there is no keytab. `None`: the library's default.
    pub ticket_cache: Option<PathBuf>,
}

impl Initiator {
    /// Returns the first message too. With a keytab, the library gets new tickets when the old ones end.
    pub fn begin(&self, host: &str) -> Result<(Login, Vec<u8>), Error> {
        /// Otherwise, each of many new connections would ask the KDC, and empty the cache under the others.
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let _alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
        let service = &self.service;
        // Java asks for the first of these names, and librdkafka for the second.
        let begun = match self.begin_at(Name::of_exact_host(service, host)?) {
            Err(error) if error.code() != Some(KDC_UNREACHABLE) => {
                self.begin_at(Name::of_service(&format!("{service}@{host}"))?).map_err(|_| error)
            }
            begun => begun,
        };
        begun.map_err(|error| self.explain(error, host))
    }

    /// With a keytab, the library hides why it has got no ticket, and complains about the cache instead. For an unknown
    /// service, it may name another realm's KDC instead of that service.
    fn explain(&self, error: Error, host: &str) -> Error {
        match (&self.keytab, error.code()) {
            (Some(_), Some(TICKET_EXPIRED)) => Error::of_silent_kdc(),
            (Some(keytab), Some(NO_CACHE)) => {
                let principal = self.principal.as_deref().unwrap_or("any principal");
                Error::new(&format!("the keytab {} has no key for {principal}; see `klist -k`", shown(keytab)))
            }
            (_, Some(SERVICE_UNKNOWN)) => error.within(&format!("no ticket for {}/{host}", self.service)),
            _ => error,
        }
    }

    fn begin_at(&self, service: Name) -> Result<(Login, Vec<u8>), Error> {
        let credential = self.credential()?;
        let mut context = Context::new();
        let token = context.initiate(&credential, &service, None)?;
        Ok((Login { context, credential, service, awaited: Awaited::Proof }, token))
    }

    fn credential(&self) -> Result<Credential, Error> {
        let store = match &self.keytab {
            Some(keytab) => {
                check_readable(keytab).map_err(|why| Error::of_unreadable_keytab(&why))?;
                let cache = format!("MEMORY:{:?} {}", self.principal, keytab.display());
                vec![(c"client_keytab", format!("FILE:{}", keytab.display())), (c"ccache", cache)]
            }
            None => Vec::from_iter(self.ticket_cache.iter().map(|cache| (c"ccache", cache.display().to_string()))),
        };
        let name = self.principal.as_deref().map(Name::of_principal).transpose()?;
        Credential::acquire(name.as_ref(), Usage::Initiate, &store)
    }
}

pub struct Login {
    context: Context,
    credential: Credential,
    service: Name,
    awaited: Awaited,
}

/// The broker's next message.
enum Awaited {
    Proof,
    Offer,
    Success,
}

impl Login {
    /// The answer to the broker's message; `None` if the login has succeeded. An error ends the login.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.answer_as(message, "")
    }

    /// As [`Login::answer`], but asks to act as another user.
    pub fn answer_as(&mut self, message: &[u8], authorization_id: &str) -> Result<Option<Vec<u8>>, Error> {
        match self.awaited {
            Awaited::Proof => {
                let empty = self.context.initiate(&self.credential, &self.service, Some(message))?;
                self.awaited = Awaited::Offer;
                Ok(Some(empty))
            }
            Awaited::Offer => {
                if self.context.verify(message)?.first().is_none_or(|layers| layers & NO_SECURITY_LAYER[0] == 0) {
                    return Err(Error::new("the broker demands that Kerberos protects every request"));
                }
                self.awaited = Awaited::Success;
                self.context.sign(&[&NO_SECURITY_LAYER, authorization_id.as_bytes()].concat()).map(Some)
            }
            Awaited::Success => Ok(None),
        }
    }
}
