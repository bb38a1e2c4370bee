//! Settings from files as people have them.

use super::*;
use crate::Conversation;

fn read(text: &str) -> Result<Settings, Error> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("client.properties"), text).unwrap();
    Settings::read(&directory.path().join("client.properties"))
}

fn first_message(settings: &Settings) -> String {
    String::from_utf8(Conversation::start(settings.credentials().unwrap(), "host").unwrap().1).unwrap()
}

#[test]
fn kafkas_and_librdkafkas_files_mean_the_same() {
    let kafkas = "security.protocol=SASL_PLAINTEXT\r\nsasl.mechanism=PLAIN\r\nlinger.ms=5\r\n\
                  sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\r\n  \
                  username=\"alice\" \\\r\n  password=\"hunter\\\\\\\\2\";\r\n";
    let librdkafkas =
        "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=alice\nsasl.password=hunter\\2";
    for text in [kafkas, librdkafkas] {
        let settings = read(text).unwrap();
        assert_eq!((settings.protocol(), &*first_message(&settings)), ("SASL_PLAINTEXT", "\0alice\0hunter\\2"));
        assert!(!format!("{settings:?}").contains("hunter"));
    }
    assert_eq!(read("bootstrap.servers=a:1").unwrap().protocol(), "PLAINTEXT");
}

#[test]
fn kerberos_is_the_default_and_a_saved_file_finds_its_keytab() {
    let directory = tempfile::tempdir().unwrap();
    let keytab = directory.path().join("a.keytab");
    std::fs::write(&keytab, "").unwrap();
    let expected =
        Initiator { service: "bus".into(), principal: Some("a@B".into()), keytab: Some(keytab), ticket_cache: None };
    for lines in [
        r#"sasl.jaas.config=M required useKeyTab=true keyTab=a.keytab principal="a@B" serviceName=bus;"#,
        "sasl.kerberos.keytab=a.keytab\r\nsasl.kerberos.principal=a@B\r\nsasl.kerberos.service.name=bus",
    ] {
        let file = directory.path().join("client.properties");
        std::fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\n{lines}")).unwrap();
        let saved = Settings::read(&file).unwrap().as_saved(&[], None).unwrap();
        assert!(matches!(saved.credentials(), Some(Credentials::Kerberos(found)) if *found == expected), "{saved:?}");
    }
}

#[test]
fn a_tokens_file_is_read_for_each_login() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let url = format!("file://{}", file.path().display());
    let pairs = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.token.endpoint.url", &url),
    ];
    let settings = Settings::from_pairs(pairs).unwrap();
    for token in ["a.b.c", "d.e.f"] {
        std::fs::write(&file, format!("{token}\n")).unwrap();
        assert_eq!(first_message(&settings), format!("n,,\x01auth=Bearer {token}\x01\x01"));
    }
}

#[test]
fn errors_name_the_file_and_the_setting_but_no_secret() {
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism";
    for (text, expected) in [
        ("sasl.password=hunter2".to_owned(), "security.protocol is missing"),
        ("security.protocol=TLS \\\nsasl.password=hunter2".to_owned(), "security.protocol must be"),
        (format!("{sasl}=\nsasl.password=hunter2"), "sasl.mechanism must be one of PLAIN, "),
        (format!("{sasl}=PLAIN\nsasl.password=hunter2"), "PLAIN needs a username"),
        (format!("{sasl}=PLAIN\nsasl.jaas.config=M required password=\"hunter2;"), "a quote is not closed"),
        (format!("{sasl}=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://a:hunter2@b"), "needs a token"),
        ("security.protocol=SSL\nssl.ca.location=missing.pem".to_owned(), "missing.pem"),
        ("security.protocol=SSL\nenable.ssl.certificate.verification=false".to_owned(), "set ssl.ca.location"),
    ] {
        let error = read(&text).unwrap_err().to_string();
        assert!(
            error.contains("client.properties: ") && error.contains(expected) && !error.contains("hunter"),
            "{error}"
        );
    }
}
