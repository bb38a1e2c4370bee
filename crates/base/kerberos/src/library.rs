//! Loads MIT's library, and declares the functions that we call. RFC 2744 has their parameters.
//!
//! *Why* no crate of bindings: those link the library, which every build and every machine would then need.

use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;
use std::{ptr, slice};

use crate::Error;

const LIBRARY_FILE: &str = "libgssapi_krb5.so.2";

/// An opaque pointer to an object of the Kerberos library, such as a name or a credential.
pub(crate) type Handle = *mut c_void;
/// The output parameter for GSSAPI's minor status, which is the Kerberos error code.
pub(crate) type MinorStatusOut = *mut u32;
/// The type of an optional pointer parameter of a C function, for which we always pass null ([`UNUSED`]).
type Unused = *mut c_void;
pub(crate) const UNUSED: Unused = ptr::null_mut();

/// A C array with a `size_t` length, as in `gss_buffer_desc` (bytes) and `gss_OID_set_desc` (OIDs).
#[repr(C)]
pub(crate) struct Buffer<T = u8>(usize, *const T);

/// A C array with a 32-bit length: an OID, or the key-value pairs that name a store of credentials.
#[repr(C)]
pub(crate) struct U32LengthArray<T = u8>(u32, *const T);

impl<T> Buffer<T> {
    pub(crate) fn of(items: &[T]) -> Buffer<T> {
        Buffer(items.len(), items.as_ptr())
    }

    pub(crate) fn writable(items: &mut [T]) -> Buffer<T> {
        Buffer(items.len(), items.as_mut_ptr())
    }
}

impl<T> U32LengthArray<T> {
    pub(crate) fn of(items: &[T]) -> U32LengthArray<T> {
        U32LengthArray(items.len() as u32, items.as_ptr())
    }
}

/// An output buffer that the library allocates. Dropping it frees the bytes.
#[repr(transparent)]
pub(crate) struct OutputBuffer(Buffer);

impl OutputBuffer {
    pub(crate) fn new() -> OutputBuffer {
        OutputBuffer(Buffer(0, ptr::null()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match self.0 {
            Buffer(0, _) => &[],
            // SAFETY: only the library fills an output, and the bytes stay until it is dropped.
            Buffer(length, start) => unsafe { slice::from_raw_parts(start, length) },
        }
    }
}

impl Drop for OutputBuffer {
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
            // SAFETY: the declared function types match the library's C headers. The ABI version in the library's file
            // name guarantees that those types do not change.
            unsafe {
                let loaded = libloading::Library::new(LIBRARY_FILE)?;
                Ok(Library { $($name: *loaded.get(stringify!($name))?,)* _loaded: loaded })
            }
        }
    };
}

functions! {
    gss_accept_sec_context(
        MinorStatusOut, *mut Handle, Handle, &Buffer, Unused, *mut Handle, Unused, *mut OutputBuffer,
        Unused, Unused, Unused
    ) -> u32;
    gss_acquire_cred_from(
        MinorStatusOut, Handle, u32, &Buffer<U32LengthArray>, c_int, Option<&U32LengthArray<[*const c_char; 2]>>,
        *mut Handle, Unused, Unused
    ) -> u32;
    gss_delete_sec_context(MinorStatusOut, *mut Handle, Unused) -> u32;
    gss_display_name(MinorStatusOut, Handle, *mut OutputBuffer, Unused) -> u32;
    gss_display_status(MinorStatusOut, u32, c_int, Unused, *mut u32, *mut OutputBuffer) -> u32;
    gss_export_sec_context(MinorStatusOut, *mut Handle, *mut OutputBuffer) -> u32;
    gss_import_name(MinorStatusOut, &Buffer, &U32LengthArray, *mut Handle) -> u32;
    gss_import_sec_context(MinorStatusOut, &Buffer, *mut Handle) -> u32;
    gss_init_sec_context(
        MinorStatusOut, Handle, *mut Handle, Handle, &U32LengthArray, u32, u32, Unused, &Buffer, Unused,
        *mut OutputBuffer, Unused, Unused
    ) -> u32;
    gss_inquire_cred(MinorStatusOut, Handle, *mut Handle, Unused, Unused, Unused) -> u32;
    gss_release_buffer(MinorStatusOut, *mut OutputBuffer) -> u32;
    gss_release_cred(MinorStatusOut, *mut Handle) -> u32;
    gss_release_name(MinorStatusOut, *mut Handle) -> u32;
    gss_unwrap(MinorStatusOut, Handle, &Buffer, *mut OutputBuffer, Unused, Unused) -> u32;
    gss_wrap(MinorStatusOut, Handle, c_int, u32, &Buffer, Unused, *mut OutputBuffer) -> u32;
    krb5_free_context(Handle);
    krb5_free_default_realm(Handle, *mut c_char);
    krb5_free_host_realm(Handle, *mut *mut c_char) -> i32;
    krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    krb5_get_host_realm(Handle, *const c_char, *mut *mut *mut c_char) -> i32;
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
