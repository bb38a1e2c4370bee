//! PLAIN and the users file.

use super::*;
use crate::credential::Credential;

fn plain(broker: &Broker, message: &str) -> Result<String, String> {
    outcome(Exchange::new(Mechanism::Plain, [0; 24]).step(message.as_bytes(), &broker.known()))
}

#[test]
fn plain_admits_a_user_only_as_that_user() {
    let broker = Broker::with("alice:pä:ss\nbob:other");
    assert_eq!(plain(&broker, "\0alice\0pä:ss").unwrap(), "alice");
    assert_eq!(plain(&broker, "alice\0alice\0pä:ss").unwrap(), "alice");
    for (message, cause) in [
        ("bob\0alice\0pä:ss", "authorization id"),
        ("\0bob\0pä:ss", "wrong password"),
        ("\0alice\0", "wrong password"),
        ("\0carol\0pä:ss", "unknown user"),
        ("\0alice\0pä:ss\0", "three fields"),
        ("alice\0pä:ss", "three fields"),
        ("\0\0pä:ss", "empty"),
        ("\0al\nice\0pä:ss", "control character"),
        (&format!("\0{}\0pä:ss", "a".repeat(USER_NAME_BYTES_MAX + 1)), "longer than 1024"),
    ] {
        assert_fails(plain(&broker, message), cause);
    }
    assert!(!broker.passwords.check(&broker.users, "alice", "pä:ss\0"));
}

#[test]
fn an_exchange_takes_one_attempt() {
    let (broker, mut exchange) = (Broker::with("alice:right"), Exchange::new(Mechanism::Plain, [0; 24]));
    assert_fails(outcome(exchange.step(b"\0alice\0wrong", &broker.known())), "wrong password");
    assert_fails(outcome(exchange.step(b"\0alice\0right", &broker.known())), "already ended");
}

#[test]
fn the_cache_does_not_outlive_a_password_or_a_user() {
    let passwords = Passwords::new(SECRET);
    let accepts = |users: &str, password| passwords.check(&Broker::with(users).users, "alice", password);
    assert!(accepts("alice:old", "old"));
    assert!(!accepts("alice:new", "old"));
    assert!(!accepts("bob:old", "old"));
    assert!(accepts("alice:new", "new"));
}

struct Only512(Credential);

impl Users for Only512 {
    fn credential(&self, _: &str, hash: ScramHash) -> Option<&Credential> {
        (hash == ScramHash::Sha512).then_some(&self.0)
    }
}

#[test]
fn one_credential_is_enough_and_a_second_check_derives_nothing() {
    let passwords = Passwords::new(SECRET);
    let mut users = Only512(Credential::from_password(ScramHash::Sha512, vec![1; 16], 4096, b"right"));
    assert!(passwords.check(&users, "alice", "right"));
    // From now on a derivation would give another key.
    users.0.iterations += 1;
    assert!(passwords.check(&users, "alice", "right"));
    assert!(!Passwords::new(SECRET).check(&users, "alice", "right"));
}

#[test]
fn the_users_file_is_read_as_editors_save_it() {
    let broker = Broker::with("\u{feff}alice:a b#c\r\n\r\n  \n # bob:old\r\n\u{feff}Jörg M:x");
    assert_eq!(broker.users.names().collect::<Vec<_>>(), ["Jörg M", "alice"]);
    assert_eq!(plain(&broker, "\0alice\0a b#c").unwrap(), "alice");
    assert!(!broker.users.contains("bob"));
}

#[test]
fn an_error_of_the_users_file_names_the_line_but_not_its_text() {
    for (line, cause) in [
        (&b"bob=Sesame"[..], "no colon"),
        (b"Sesame:", "password is empty"),
        (b":Sesame", "name is empty"),
        (b"bob: Sesame", "space"),
        (b"bob:Sesame \r", "space"),
        (b"bob:Sesame\rcarol:x", "control character"),
        (b"bob:Sesame\xe4", "UTF-8"),
        (b"alice:Sesame", "line 2 has the same user"),
    ] {
        let error = FileUsers::parse(&[b"# users\nalice:a\n", line].concat(), SECRET).unwrap_err();
        assert!(error.starts_with("line 3: ") && error.contains(cause) && !error.contains("Sesame"), "{error}");
    }
    assert_fails(FileUsers::parse(b"\xff\xfea\0:\0b\0", SECRET), "UTF-16");
}
