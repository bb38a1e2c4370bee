//! A folder with users, keys and certificates. `openssl` makes the keys, as it does for most operators.

use std::path::{Path, PathBuf};

use crate::support::clients::{program, succeed};
use crate::support::temporary_folder;

pub(crate) struct Files(tempfile::TempDir);

/// The password of a user in the file `users`.
pub(crate) fn password(user: &str) -> String {
    format!("{user}-Sesame7")
}

impl Files {
    pub(crate) fn new() -> Self {
        Self(temporary_folder("secure-"))
    }

    pub(crate) fn folder(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Creates or replaces a file by a rename, so that a broker never reads a part of it.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let draft = self.path(&format!("{name}.draft"));
        std::fs::write(&draft, text).and_then(|()| std::fs::rename(&draft, self.path(name))).expect("our own folder");
    }

    /// Writes the file `users`.
    pub(crate) fn write_users(&self, users: &[&str]) {
        let lines: Vec<String> = users.iter().map(|user| format!("{user}:{}\n", password(user))).collect();
        self.write("users", &lines.concat());
    }

    /// Writes `NAME.pem` and `NAME.key` of a certificate authority.
    pub(crate) fn create_authority(&self, name: &str) {
        self.certify(name, &format!("/CN={name}"), "-addext basicConstraints=critical,CA:TRUE");
    }

    /// Writes `NAME.pem` and `NAME.key`, valid for a server on loopback and for a client. `subject` is in the form of
    /// `openssl`, such as `/O=Shop/CN=alice`.
    pub(crate) fn issue(&self, name: &str, authority: &str, subject: &str) {
        let names = "-addext subjectAltName=DNS:localhost,IP:127.0.0.1";
        self.certify(name, subject, &format!("-CA {authority}.pem -CAkey {authority}.key {names}"));
    }

    /// Runs `openssl` in the folder. The arguments are separated by spaces.
    pub(crate) fn openssl(&self, arguments: &str) {
        succeed(program("openssl").current_dir(self.folder()).args(arguments.split_whitespace()));
    }

    fn certify(&self, name: &str, subject: &str, more: &str) {
        let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key");
        let arguments = format!("req -x509 -config /dev/null -utf8 -days 2 {key} -out {name}.pem {more}");
        let mut openssl = program("openssl");
        succeed(openssl.current_dir(self.folder()).args(arguments.split_whitespace()).args(["-subj", subject]));
    }
}
