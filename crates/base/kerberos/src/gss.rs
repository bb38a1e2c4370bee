//! The library's names, credentials and contexts, as safe types that free themselves.
//!
//! *Invariants*: each handle is null or comes from the library, and has one owner. The library keeps no pointer to an
//! argument. Only the mechanism Kerberos 5 is used, so no other that the system has installed can admit a client.

use std::ffi::{CStr, CString, c_int};
use std::ptr::null_mut;

use crate::Error;
use crate::library::{Buffer, Handle, Library, MinorStatusOut, OutputBuffer, U32LengthArray, UNUSED};

/// The object identifiers (OIDs) by which GSSAPI names the Kerberos 5 mechanism, and two types of names (RFC 1964).
const KERBEROS_5_OID: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const PRINCIPAL_NAME_OID: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
const SERVICE_NAME_OID: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";

/// The two of GSSAPI's major status codes that do not mean an error.
const STATUS_COMPLETE: u32 = 0;
const STATUS_CONTINUE_NEEDED: u32 = 1;

/// Calls a function of the GSSAPI library. Any major status other than `expected_status` becomes an error with the
/// library's text.
fn call(expected_status: u32, function: impl FnOnce(&Library, MinorStatusOut) -> u32) -> Result<(), Error> {
    const MAJOR_STATUS_KIND: c_int = 1;
    const MINOR_STATUS_KIND: c_int = 2;
    let library = Library::get()?;
    let mut minor = 0;
    let major = function(library, &raw mut minor);
    if major == expected_status {
        return Ok(());
    }
    let describe = |status, kind| {
        let mut text = OutputBuffer::new();
        // SAFETY: the call writes only to its three outputs.
        unsafe { (library.gss_display_status)(&mut 0, status, kind, UNUSED, &mut 0, &raw mut text) };
        String::from_utf8_lossy(text.bytes()).into_owned()
    };
    // Prefer the text of the minor status, if Kerberos has set one, because it is more specific than the major status.
    let exact =
        Some(describe(minor, MINOR_STATUS_KIND)).filter(|text| minor != 0 && !["", "Success"].contains(&text.as_str()));
    Err(match exact {
        Some(text) => Error::of_library(&text, minor),
        None => Error::new(&describe(major, MAJOR_STATUS_KIND)),
    })
}

/// Like [`call`], for a function that writes an output buffer. Returns a copy of its bytes.
fn call_with_output(
    expected_status: u32,
    function: impl FnOnce(&Library, MinorStatusOut, *mut OutputBuffer) -> u32,
) -> Result<Vec<u8>, Error> {
    let mut output = OutputBuffer::new();
    call(expected_status, |library, minor| function(library, minor, &raw mut output))?;
    Ok(output.bytes().to_vec())
}

/// The default realm and keytab, according to `krb5.conf` and the environment.
pub(crate) struct Defaults {
    pub(crate) realm: Option<String>,
    pub(crate) keytab: String,
}

/// Runs `work` with a context of the Kerberos library, which has read `krb5.conf`.
fn with_settings<T>(work: impl FnOnce(&Library, Handle) -> T) -> Result<T, Error> {
    let library = Library::get()?;
    let mut context = null_mut();
    // SAFETY: the call writes only to its output.
    if unsafe { (library.krb5_init_context)(&raw mut context) } != 0 {
        return Err(Error::new("the Kerberos library cannot read its settings; correct krb5.conf"));
    }
    let outcome = work(library, context);
    // SAFETY: the library has created the context, and `work` keeps nothing of it.
    unsafe { (library.krb5_free_context)(context) };
    Ok(outcome)
}

impl Defaults {
    pub(crate) fn read() -> Result<Defaults, Error> {
        let mut realm = null_mut();
        let mut keytab = [0; 4096];
        // SAFETY: the strings in `realm` and `keytab` end with a zero byte, and are copied before `realm` is freed.
        with_settings(|library, context| unsafe {
            let has_realm = (library.krb5_get_default_realm)(context, &raw mut realm) == 0;
            (library.krb5_kt_default_name)(context, keytab.as_mut_ptr(), keytab.len() as c_int - 1);
            let text = |start| CStr::from_ptr(start).to_string_lossy().into_owned();
            let defaults = Defaults { keytab: text(keytab.as_ptr()), realm: has_realm.then(|| text(realm)) };
            (library.krb5_free_default_realm)(context, realm);
            defaults
        })
    }
}

/// The realm that `[domain_realm]` gives a host. It is empty if there is none, and the KDC then finds the realm.
fn realm_of_host(host: &str) -> Result<String, Error> {
    let host = CString::new(host).map_err(|_| Error::new("a host name has a zero byte"))?;
    let mut realms = null_mut();
    // SAFETY: on success, `realms` is a list of strings that ends with null. The first is copied before the list is freed.
    with_settings(|library, context| unsafe {
        if (library.krb5_get_host_realm)(context, host.as_ptr(), &raw mut realms) != 0 {
            return String::new();
        }
        let first = (!(*realms).is_null()).then(|| CStr::from_ptr(*realms).to_string_lossy().into_owned());
        (library.krb5_free_host_realm)(context, realms);
        first.unwrap_or_default()
    })
}

pub(crate) struct Name(Handle);

impl Name {
    pub(crate) fn of_principal(text: &str) -> Result<Name, Error> {
        Name::import(text, PRINCIPAL_NAME_OID)
    }

    /// The principals `SERVICE/HOST` for the host as it is written, and not for its canonical name in DNS. The first is in
    /// the realm that `krb5.conf` gives the host. For the last, the library starts at the own realm.
    pub(crate) fn of_exact_host(service: &str, host: &str) -> Result<Vec<Name>, Error> {
        let host = host.to_lowercase();
        let mut realms = vec![realm_of_host(&host)?, String::new()];
        realms.dedup();
        realms.iter().map(|realm| Name::of_principal(&format!("{service}/{host}@{realm}"))).collect()
    }

    /// Imports a host-based service name, `SERVICE@HOST`. The library may replace the host with its canonical name in
    /// DNS. On the broker's side, `text` may be just `SERVICE`, which matches every host in the keytab.
    pub(crate) fn of_service(text: &str) -> Result<Name, Error> {
        Name::import(text, SERVICE_NAME_OID)
    }

    fn import(text: &str, name_type_oid: &[u8]) -> Result<Name, Error> {
        let mut name = Name(null_mut());
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        call(STATUS_COMPLETE, |library, minor| unsafe {
            (library.gss_import_name)(
                minor,
                &Buffer::of(text.as_bytes()),
                &U32LengthArray::of(name_type_oid),
                &raw mut name.0,
            )
        })?;
        Ok(name)
    }

    pub(crate) fn to_text(&self) -> Result<String, Error> {
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        let text = call_with_output(STATUS_COMPLETE, |library, minor, text| unsafe {
            (library.gss_display_name)(minor, self.0, text, UNUSED)
        });
        String::from_utf8(text?).map_err(|_| Error::new("the principal's name is not UTF-8"))
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        let _was_null =
            call(STATUS_COMPLETE, |library, minor| unsafe { (library.gss_release_name)(minor, &raw mut self.0) });
    }
}

pub(crate) enum CredentialUsage {
    Initiate = 1,
    Accept = 2,
}

pub(crate) struct Credential(Handle);

// SAFETY: the library does not tie a credential to the thread that has acquired it.
unsafe impl Send for Credential {}
// SAFETY: the library guards a credential, its keytab and its caches with locks.
unsafe impl Sync for Credential {}

impl Credential {
    /// Acquires the credential of `name`. `store` names a keytab or ticket cache to use instead of the default ones.
    pub(crate) fn acquire(
        name: Option<&Name>,
        usage: CredentialUsage,
        store: &[(&CStr, String)],
    ) -> Result<Credential, Error> {
        const UNLIMITED_LIFETIME: u32 = u32::MAX;
        let values: Result<Vec<CString>, _> = store.iter().map(|(_, value)| CString::new(value.as_str())).collect();
        let values = values.map_err(|_| Error::new("a path has a zero byte"))?;
        let pairs = Vec::from_iter(store.iter().zip(&values).map(|((key, _), value)| [key.as_ptr(), value.as_ptr()]));
        let mechanisms = [U32LengthArray::of(KERBEROS_5_OID)];
        let mut credential = Credential(null_mut());
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        // `values` outlives the call.
        call(STATUS_COMPLETE, |library, minor| unsafe {
            (library.gss_acquire_cred_from)(
                minor,
                name.map_or(null_mut(), |name| name.0),
                UNLIMITED_LIFETIME,
                &Buffer::of(&mechanisms),
                usage as c_int,
                (!pairs.is_empty()).then_some(&U32LengthArray::of(&pairs)),
                &raw mut credential.0,
                UNUSED,
                UNUSED,
            )
        })?;
        Ok(credential)
    }

    pub(crate) fn owner(&self) -> Result<Name, Error> {
        let mut name = Name(null_mut());
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        call(STATUS_COMPLETE, |library, minor| unsafe {
            (library.gss_inquire_cred)(minor, self.0, &raw mut name.0, UNUSED, UNUSED, UNUSED)
        })?;
        Ok(name)
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        let _was_null =
            call(STATUS_COMPLETE, |library, minor| unsafe { (library.gss_release_cred)(minor, &raw mut self.0) });
    }
}

/// A GSSAPI security context: the session key and sequence numbers of one login.
pub(crate) struct Context(Handle);

impl Context {
    pub(crate) fn new() -> Context {
        Context(null_mut())
    }

    /// Checks a client's token. Returns the client's name, and the token that proves the broker's identity if the
    /// client has asked for one.
    pub(crate) fn accept(&mut self, credential: &Credential, token: &[u8]) -> Result<(Name, Vec<u8>), Error> {
        let mut client = Name(null_mut());
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        let mutual_auth_token = call_with_output(STATUS_COMPLETE, |library, minor, mutual_auth_token| unsafe {
            (library.gss_accept_sec_context)(
                minor,
                &raw mut self.0,
                credential.0,
                &Buffer::of(token),
                UNUSED,
                &raw mut client.0,
                UNUSED,
                mutual_auth_token,
                UNUSED,
                UNUSED,
                UNUSED,
            )
        })?;
        Ok((client, mutual_auth_token))
    }

    /// Runs one of the two steps of a client's login. The first call passes no `mutual_auth_token`, and returns the
    /// token that carries the client's ticket. The second call checks the `mutual_auth_token` with which the broker has
    /// answered to prove its identity.
    pub(crate) fn initiate(
        &mut self,
        credential: &Credential,
        service: &Name,
        mutual_auth_token: Option<&[u8]>,
    ) -> Result<Vec<u8>, Error> {
        const MUTUAL_AUTH_FLAG: u32 = 2;
        const SEQUENCE_FLAG: u32 = 8;
        const INTEGRITY_FLAG: u32 = 32;
        const DEFAULT_LIFETIME: u32 = 0;
        let expected_status = if mutual_auth_token.is_some() { STATUS_COMPLETE } else { STATUS_CONTINUE_NEEDED };
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        call_with_output(expected_status, |library, minor, token| unsafe {
            (library.gss_init_sec_context)(
                minor,
                credential.0,
                &raw mut self.0,
                service.0,
                &U32LengthArray::of(KERBEROS_5_OID),
                MUTUAL_AUTH_FLAG | SEQUENCE_FLAG | INTEGRITY_FLAG,
                DEFAULT_LIFETIME,
                UNUSED,
                &Buffer::of(mutual_auth_token.unwrap_or_default()),
                UNUSED,
                token,
                UNUSED,
                UNUSED,
            )
        })
    }

    /// Signs a message with `gss_wrap`, without encrypting it.
    pub(crate) fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, Error> {
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        call_with_output(STATUS_COMPLETE, |library, minor, token| unsafe {
            (library.gss_wrap)(minor, self.0, 0, 0, &Buffer::of(message), UNUSED, token)
        })
    }

    /// Checks the signature of a token from the other side, and returns the message in it.
    pub(crate) fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        // Pass a copy, because the library may rearrange a token in place.
        let mut token = token.to_vec();
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        call_with_output(STATUS_COMPLETE, |library, minor, message| unsafe {
            (library.gss_unwrap)(minor, self.0, &Buffer::writable(&mut token), message, UNUSED, UNUSED)
        })
    }

    pub(crate) fn export(mut self) -> Result<Vec<u8>, Error> {
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        // The call frees the context, and sets the handle to null.
        call_with_output(STATUS_COMPLETE, |library, minor, bytes| unsafe {
            (library.gss_export_sec_context)(minor, &raw mut self.0, bytes)
        })
    }

    pub(crate) fn import(exported: &[u8]) -> Result<Context, Error> {
        let mut context = Context::new();
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        call(STATUS_COMPLETE, |library, minor| unsafe {
            (library.gss_import_sec_context)(minor, &Buffer::of(exported), &raw mut context.0)
        })?;
        Ok(context)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: each GSSAPI handle is null or was created by the library, which keeps no pointer to an argument.
        let _was_null = call(STATUS_COMPLETE, |library, minor| unsafe {
            (library.gss_delete_sec_context)(minor, &raw mut self.0, UNUSED)
        });
    }
}
