//! The settings of security, from a file's text to what the server gets.

use auth::settings::{ClientAuth, Mechanism};

use crate::process::Machine;
use crate::running::Running;
use crate::topic::describe;
use crate::{Config, Sources};

fn load_with(text: &str, variables: &[(&str, &str)]) -> Result<Config, String> {
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let sources = Sources { file: Some(("/etc/c/chronik.toml".into(), text.into())), variables, ..Sources::default() };
    Config::load(&sources, &Machine::with_processors(2)).map_err(|errors| errors.to_string())
}

const TWO: &str = r#"
listeners = ["inner://10.0.0.1:9093", "OUT-SIDE://:9094"]
"advertised.listeners" = "OUT-SIDE://kafka.example.com:19094"
"listener.security.protocol.map" = "INNER:SSL,OUT-SIDE:SASL_SSL"
"ssl.keystore.location" = "broker.p12"
"ssl.keystore.password" = "hunter2"
"ssl.client.auth" = "required"
"ssl.truststore.location" = "/ca.pem"
"listener.name.out-side.ssl.keystore.key" = "hunter3"
"listener.name.out-side.ssl.keystore.certificate.chain" = "chain"
"super.users" = ["User:CN=a,O=b", "User:c"]
"#;

#[test]
fn a_listener_inherits_what_it_does_not_set() {
    let config = load_with(TWO, &[("CHRONIK_LISTENER_NAME_OUT_SIDE_SASL_ENABLED_MECHANISMS", "PLAIN")]).unwrap();
    let [inner, outside] = &config.process.listeners[..] else { panic!("two listeners") };
    assert_eq!((inner.protocol(), inner.advertised.to_string()), ("SSL", "10.0.0.1".into()));
    assert_eq!(
        (outside.bind.to_string(), outside.advertised.to_string()),
        ("0.0.0.0:9094".into(), "kafka.example.com:19094".into())
    );
    assert_eq!(config.process.admin_bind.port(), 13093);
    let (one, other) = (inner.tls.as_ref().unwrap(), outside.tls.as_ref().unwrap());
    assert_eq!(one.files(), ["/etc/c/broker.p12", "/ca.pem"].map(std::path::Path::new));
    std::assert_matches!(one.client_auth, ClientAuth::Required(_));
    assert_eq!((other.files().len(), &other.client_auth), (0, &ClientAuth::None));
    assert_eq!(outside.sasl.as_ref().unwrap().mechanisms, [Mechanism::Plain]);
    let authorizer = [("CHRONIK_AUTHORIZER_CLASS_NAME", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];
    assert_eq!(
        load_with(TWO, &authorizer).unwrap().security.authorizer.unwrap().super_users,
        ["User:CN=a,O=b", "User:c"]
    );
}

#[test]
fn no_secret_is_printed_or_described() {
    let config = load_with(TWO, &[]).unwrap();
    let described = describe::broker(&Running::from(&config));
    let shown = format!("{} {config:?} {described:?}", config.print());
    assert!(!shown.contains("hunter") && shown.contains("broker.p12"), "{shown}");
    let password = described.iter().find(|it| it.name == "ssl.keystore.password").unwrap();
    assert_eq!((password.is_sensitive(), &password.value, password.synonyms.len()), (true, &None, 0));
    assert!(crate::running::check("ssl.keystore.location", "/etc/passwd").unwrap_err().contains("cannot be changed"));
}

#[test]
fn what_protects_nothing_or_cannot_work_is_refused() {
    let sasl = "listeners = 'SASL_PLAINTEXT://:1'\n";
    for (text, why) in [
        ("listeners = 'SSL://:1'", ":1: listeners: TLS needs a key"),
        ("listeners = 'A://:1'", "give A one of"),
        ("listeners = 'PLAINTEXT://:1'\nkafka-port = 2", "kafka-port describes a listener too"),
        ("listeners = 'PLAINTEXT://:1,SASL_PLAINTEXT://:1'", "port 1 is also"),
        ("'advertised.listeners' = 'PLAINTEXT://0.0.0.0:1'", "every interface"),
        ("'ssl.keystore.location' = 'a'", "no listener of `listeners` has the protocol SSL"),
        ("'listener.name.x.max.connections' = 1", "no listener of that name"),
        (&format!("{sasl}'listener.name.sasl_plaintext.ssl.client.auth' = 'required'"), "that listener has no TLS"),
        (&format!("{sasl}'sasl.enabled.mechanisms' = 'OAUTHBEARER'"), "needs sasl.oauthbearer.jwks.endpoint.url"),
        (&format!("{sasl}'sasl.oauthbearer.jwks.endpoint.url' = 'https://u:p@a'"), "Invalid value (hidden)"),
        (&format!("{sasl}'sasl.oauthbearer.jwks.endpoint.url' = 'http://a'"), "https:// or file://"),
        (&format!("{sasl}'listener.name.sasl_plaintext.plain.sasl.jaas.config' = 'hunter2'"), "sasl.users.file"),
        ("'peer.tls' = 'require'\n'peer.ssl.keystore.location' = 'a'", "set peer.ssl.truststore.location"),
        ("'super.users' = 'User:a,User:b'", "semicolons"),
    ] {
        let error = load_with(text, &[]).err().unwrap_or_else(|| panic!("{text} is accepted"));
        assert!(error.contains(why) && !error.contains("hunter"), "{text}: {error}");
    }
}

#[test]
fn acls_with_an_open_peer_listener_are_doubted() {
    let text = "'authorizer.class.name' = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'\n'super.users' = 'User:a'\n";
    let doubts = |text: &str| Vec::from_iter(load_with(text, &[]).unwrap().doubts().iter().map(|it| it.name));
    assert!(doubts(text).is_empty());
    assert_eq!(doubts(&format!("{text}raft-addr = '127.0.0.1:1'\npeers = '2@localhost:2'")), ["peer.tls"]);
}

#[test]
fn a_broker_that_checks_its_clients_needs_a_word_on_an_outer_peer_port() {
    let text = "listeners = 'SASL_PLAINTEXT://10.0.0.1:1'\nraft-addr = '0.0.0.0:2'\npeers = '2@10.0.0.2:2'\n";
    assert!(load_with(text, &[]).unwrap_err().contains("Set peer.tls=require"));
    assert!(load_with(&format!("{text}'peer.tls' = 'off'"), &[]).is_ok());
    assert!(load_with(&text.replace("SASL_", ""), &[]).is_ok());
}

#[test]
fn the_variables_of_the_image_rank_below_the_file() {
    let image = [("CHRONIK_FALLBACK_DATA_DIR", "/image"), ("CHRONIK_FALLBACK_BIND_ADDR", "0.0.0.0")];
    let loaded = |text| {
        let process = load_with(text, &image).unwrap().process;
        format!("{} {}", process.data_dir.display(), process.kafka_bind())
    };
    assert_eq!(loaded(""), "/image 0.0.0.0:9092");
    assert_eq!(loaded("data-dir = '/own'\nbind-addr = '127.0.0.1'"), "/own 127.0.0.1:9092");
    assert_eq!(loaded("listeners = 'SASL_PLAINTEXT://10.0.0.1:1'"), "/image 10.0.0.1:1");
}

#[test]
fn a_client_auth_that_a_listener_ignores_is_doubted() {
    const OWN: &str = "listener.name.out_side.ssl.client.auth";
    let doubts =
        |text: &str| load_with(text, &[]).unwrap().doubts().iter().filter(|it| it.remedy.contains(OWN)).count();
    assert_eq!((doubts(TWO), doubts(&format!("{TWO}'{OWN}' = 'none'"))), (1, 0));
}

#[test]
fn no_setting_repeats_a_secret_that_was_meant_for_another() {
    let shown = |name: &str, value: &str| match load_with(TWO, &[(&crate::setting::variable_of(name), value)]) {
        Ok(config) => format!("{} {:?}", config.print(), describe::broker(&Running::from(&config))),
        Err(error) => error,
    };
    for name in crate::names().chain(["peer.ssl.key.location", "listener.name.inner.ssl.truststore.location"]) {
        for value in ["-----BEGIN PRIVATE KEY-----\nhunter\n-----END PRIVATE KEY-----", "s3://id:hunter@host"] {
            let shown = shown(name, value);
            // A URL is also a relative path, and a directory that the broker uses is shown.
            let is_directory = ["data-dir", "log.dirs"].contains(&name) && value.starts_with("s3");
            assert!(is_directory || !shown.contains("hunter"), "{name} shows {value}");
        }
    }
    assert!(!shown("sasl.users.file", "alice:hunter").contains("hunter"));
}
