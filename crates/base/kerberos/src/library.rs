//! Loads MIT's library, and declares the functions that we call. RFC 2744 has their parameters.
//!
//! *Why* no crate of bindings: those link the library, which every build and every machine would then need.

use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;
use std::{ptr, slice};

use crate::Error;

const FILE: &str = "libgssapi_krb5.so.2";

/// An opaque pointer to an object of the Kerberos library, such as a name or a credential.
pub(crate) type Handle = *mut c_void;
/// The output parameter for GSSAPI's minor status, which is the Kerberos error code.
pub(crate) type Minor = *mut u32;
/// An optional parameter, for which we always pass [`UNUSED`].
type Unused = *mut c_void;
pub(crate) const UNUSED: Unused = ptr::null_mut();

/// A C array with a `size_t` length, as in `gss_buffer_desc` (bytes) and `gss_OID_set_desc` (OIDs).
#[repr(C)]
pub(crate) struct Buffer<T = u8>(usize, *const T);

/// A C array with a 32-bit length: an OID, or the key-value pairs that name a store of credentials.
#[repr(C)]
pub(crate) struct Array32<T = u8>(u32, *const T);

impl<T> Buffer<T> {
    pub(crate) fn of(items: &[T]) -> Buffer<T> {
        Buffer(items.len(), items.as_ptr())
    }

    pub(crate) fn writable(items: &mut [T]) -> Buffer<T> {
        Buffer(items.len(), items.as_mut_ptr())
    }
}

impl<T> Array32<T> {
    pub(crate) fn of(items: &[T]) -> Array32<T> {
        Array32(items.len() as u32, items.as_ptr())
    }
}

/// An output buffer that the library allocates. Dropping it frees the bytes.
#[repr(transparent)]
pub(crate) struct Output(Buffer);

impl Output {
    pub(crate) fn new() -> Output {
        Output(Buffer(0, ptr::null()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match self.0 {
            Buffer(0, _) => &[],
            // SAFETY: only the library fills an output, and the bytes stay until it is dropped.
            Buffer(length, start) => unsafe { slice::from_raw_parts(start, length) },
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Ok(library) = Library::get() {
            // SAFETY: the output is empty, or the library has filled it.
            unsafe { (library.gss_release_buffer)(&mut 0, self) };
        }
    }
}

macro_rules! functions {
    ($($name:ident($($parameter:ty),*) $(-> $result:ty)?;)*) => {
        pub(crate) struct Library {
            $(pub(crate) $name: unsafe extern "C" fn($($parameter),*) $(-> $result)?,)*
            _loaded: libloading::Library,
        }

        fn load() -> Result<Library, libloading::Error> {
            // SAFETY: the types are those of the library's headers, which the number in its file name keeps stable.
            unsafe {
                let loaded = libloading::Library::new(FILE)?;
                Ok(Library { $($name: *loaded.get(stringify!($name))?,)* _loaded: loaded })
            }
        }
    };
}

functions! {
    gss_accept_sec_context(
        Minor, *mut Handle, Handle, &Buffer, Unused, *mut Handle, Unused, *mut Output, Unused, Unused, Unused
    ) -> u32;
    gss_acquire_cred_from(
        Minor, Handle, u32, &Buffer<Array32>, c_int, Option<&Array32<[*const c_char; 2]>>, *mut Handle, Unused, Unused
    ) -> u32;
    gss_delete_sec_context(Minor, *mut Handle, Unused) -> u32;
    gss_display_name(Minor, Handle, *mut Output, Unused) -> u32;
    gss_display_status(Minor, u32, c_int, Unused, *mut u32, *mut Output) -> u32;
    gss_export_sec_context(Minor, *mut Handle, *mut Output) -> u32;
    gss_import_name(Minor, &Buffer, &Array32, *mut Handle) -> u32;
    gss_import_sec_context(Minor, &Buffer, *mut Handle) -> u32;
    gss_init_sec_context(
        Minor, Handle, *mut Handle, Handle, &Array32, u32, u32, Unused, &Buffer, Unused, *mut Output, Unused, Unused
    ) -> u32;
    gss_release_buffer(Minor, *mut Output) -> u32;
    gss_release_cred(Minor, *mut Handle) -> u32;
    gss_release_name(Minor, *mut Handle) -> u32;
    gss_unwrap(Minor, Handle, &Buffer, *mut Output, Unused, Unused) -> u32;
    gss_wrap(Minor, Handle, c_int, u32, &Buffer, Unused, *mut Output) -> u32;
    krb5_free_context(Handle);
    krb5_free_default_realm(Handle, *mut c_char);
    krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    krb5_init_context(*mut Handle) -> i32;
    krb5_kt_default_name(Handle, *mut c_char, c_int) -> i32;
}

impl Library {
    pub(crate) fn get() -> Result<&'static Library, Error> {
        static LIBRARY: OnceLock<Result<Library, libloading::Error>> = OnceLock::new();
        LIBRARY.get_or_init(load).as_ref().map_err(|error| {
            let cause = std::error::Error::source(error).unwrap_or(error);
            Error::new(&format!(
                "the Kerberos library cannot be loaded: {cause}; install the package libgssapi-krb5-2 or krb5-libs"
            ))
        })
    }
}
