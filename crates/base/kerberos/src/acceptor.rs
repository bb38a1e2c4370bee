//! Checks clients' tickets against a keytab.
//!
//! *Invariants*: no login asks the KDC or DNS. The library reads the keytab for each login, so a new key needs no restart.
//! Its replay cache refuses a token that was used before. As in Kafka, that cache is in memory, so a login needs no disk.

use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs};

use auth::misplaced::shown;
use auth::principal::kerberos::NameRules;
use auth::sasl::gssapi::{AcceptedTicket, TicketRefusal, TicketVerifier};
use auth::settings::Kerberos;
use rustix::fs::{MemfdFlags, memfd_create};

use crate::Error;
use crate::gss::{Context, Credential, CredentialUsage, Defaults, Name};

pub struct Acceptor {
    credential: Credential,
    keytab: PathBuf,
    service_name: String,
    name_rules: NameRules,
    default_realm: Option<String>,
}

impl Acceptor {
    /// Loads the broker's keys from the keytab.
    ///
    /// # Errors
    /// The library is missing, or the keytab has no key of the service. The text ends with a remedy.
    pub fn new(Kerberos { keytab, service, name_rules }: &Kerberos) -> Result<Acceptor, String> {
        let defaults = Defaults::read().map_err(|error| error.to_string())?;
        let default_keytab = defaults.keytab.trim_start_matches("WRFILE:").trim_start_matches("FILE:");
        let keytab = keytab.as_ref().map_or_else(|| default_keytab.into(), |file| file.path.clone());
        check_readable(&keytab)?;
        let acquired = Name::of_service(service).and_then(|name| acquire_service_credential(&keytab, &name));
        let credential = acquired.map_err(|error| {
            format!(
                "the keytab {} has no key for {service}/HOST: {error}; compare `klist -k` with sasl.kerberos.service.name",
                shown(&keytab)
            )
        })?;
        let rules = NameRules::parse(name_rules)?;
        if rules.needs_default_realm() && defaults.realm.is_none() {
            return Err("Kerberos has no default realm, so the rule DEFAULT admits no client; set default_realm in \
                        krb5.conf, or write sasl.kerberos.principal.to.local.rules"
                .into());
        }
        Ok(Acceptor {
            credential,
            keytab,
            service_name: service.clone(),
            name_rules: rules,
            default_realm: defaults.realm,
        })
    }

    pub fn keytab(&self) -> &Path {
        &self.keytab
    }

    /// Returns a warning for each flaw of the Kerberos setup that will probably make logins fail, given that clients
    /// connect to the broker as `host`. Each warning ends with a remedy.
    pub fn setup_warnings(&self, host: &str) -> Vec<String> {
        let Acceptor { service_name: service, keytab, .. } = self;
        let mut warnings = Vec::new();
        let names = Name::of_exact_host(service, host).unwrap_or_default();
        if names.iter().all(|name| acquire_service_credential(keytab, name).is_err()) {
            let keytab = shown(keytab);
            warnings
                .push(format!("the keytab {keytab} has no key for {service}/{host}; add one for this advertised host"));
        }
        if let Err(error) = replay_cache() {
            warnings.push(format!(
                "Kerberos keeps its replay cache in /var/tmp, and logins fail if that is full: {error}; allow the \
                 system call memfd_create, and mount /proc"
            ));
        }
        warnings
    }

    fn establish_context(&self, token: &[u8], layer_offer: &[u8]) -> Result<AcceptedTicket, Error> {
        let mut context = Context::new();
        let (client, mutual_auth_token) = context.accept(&self.credential, token)?;
        Ok(AcceptedTicket {
            principal: client.to_text()?,
            mutual_auth_token,
            signed_layer_offer: context.sign(layer_offer)?,
            security_context: context.export()?.into(),
        })
    }
}

impl TicketVerifier for Acceptor {
    fn accept(&self, token: &[u8], layer_offer: &[u8]) -> Result<AcceptedTicket, TicketRefusal> {
        check_readable(&self.keytab).map_err(|reason| TicketRefusal { reason, is_transient: true })?;
        self.establish_context(token, layer_offer).map_err(|error| {
            let is_transient = error.is_transient();
            let reason = match error.kerberos_code() {
                None if !is_transient => format!("the token is malformed, or not one of Kerberos 5 ({error})"),
                _ => error.to_string(),
            };
            TicketRefusal { reason, is_transient }
        })
    }

    fn user_name(&self, principal: &str) -> Result<String, &'static str> {
        self.name_rules.user_name(principal, self.default_realm.as_deref())
    }

    fn verify_signed(&self, security_context: &[u8], token: &[u8]) -> Result<Vec<u8>, String> {
        Context::import(security_context)
            .and_then(|mut context| context.verify(token))
            .map_err(|error| error.to_string())
    }
}

fn acquire_service_credential(keytab: &Path, name: &Name) -> Result<Credential, Error> {
    let mut store = vec![(c"keytab", format!("FILE:{}", keytab.display()))];
    store.extend(replay_cache().ok().flatten().map(|path| (c"rcache", format!("file2:{path}"))));
    Credential::acquire(Some(name), CredentialUsage::Accept, &store)
}

/// The path of a file in memory, because the library can keep its replay cache only in a file. All listeners share it, so
/// that a token for one cannot be used again at another. `None`: the operator has chosen the cache.
fn replay_cache() -> std::io::Result<Option<String>> {
    static FILE: OnceLock<rustix::io::Result<OwnedFd>> = OnceLock::new();
    if ["KRB5RCACHEDIR", "KRB5RCACHENAME", "KRB5RCACHETYPE"].into_iter().any(|name| env::var_os(name).is_some()) {
        return Ok(None);
    }
    let file = FILE.get_or_init(|| memfd_create("kerberos-replay-cache", MemfdFlags::CLOEXEC));
    let path = format!("/proc/self/fd/{}", file.as_ref().map_err(|error| *error)?.as_raw_fd());
    fs::metadata(&path).map(|_| Some(path))
}

/// Checks that `keytab` is a regular file that this user can read. The Kerberos library would only report that it finds
/// no key, and would wait for ever on a pipe.
pub fn check_readable(keytab: &Path) -> Result<(), String> {
    let opened = fs::metadata(keytab).and_then(|metadata| match metadata.is_file() {
        true => fs::File::open(keytab),
        false => Err(std::io::Error::other("it is not a file")),
    });
    let remedy = "sasl.kerberos.keytab must name a file that this user can read";
    opened.map(drop).map_err(|error| format!("the keytab {} cannot be read: {error}; {remedy}", shown(keytab)))
}
