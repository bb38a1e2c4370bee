//! No password, key or token appears in anything that a broker writes, and no client can write a line of its log.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use harness::requests;

use super::rig::{ACLS, Link, SASL, Secured, password};
use crate::support::access::{Kind, LOGIN_FAILED, Operation, allow, describe_user};
use crate::support::clients::run;
use crate::support::cluster::LIMIT;
use crate::support::wire::{BROKER, Wire};

/// Every password and token of these tests contains this.
const MARK: &str = "Sesame";
const TRACE: [&str; 2] = ["--log-level", "trace"];

/// Fails if `text` has the mark or a line of the broker's key, also as a list of bytes or in hexadecimal.
fn assert_no_secret(broker: &Secured, place: &str, text: &str) {
    let key = broker.files.read("broker.key");
    let key = key.lines().filter(|line| !line.starts_with("-----") && line.len() > 20);
    for secret in key.chain([MARK]) {
        let hexadecimal: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
        for form in [secret, format!("{:?}", secret.as_bytes()).trim_matches(['[', ']']), &hexadecimal] {
            assert_eq!(text.lines().find(|line| line.contains(form)), None, "{place} has a secret");
        }
    }
}

/// A broker, not started yet, with a secret in each setting that can hold one.
fn with_secrets() -> Secured {
    let listeners = [("SASL", "SASL_PLAINTEXT"), ("STORE", "SASL_SSL"), ("LOCKED", "SSL"), ("INLINE", "SSL")];
    let mut broker = Secured::new(&listeners);
    broker.options.settings.retain(|setting| !setting.starts_with("ssl."));
    broker.options.arguments.extend(TRACE.map(String::from));
    let files = &broker.files;
    files.openssl("pkcs12 -export -in broker.pem -inkey broker.key -out broker.p12 -passout pass:store-Sesame");
    files.openssl("pkcs8 -topk8 -in broker.key -out locked.key -passout pass:key-Sesame");
    // The base point of P-256: a valid public key, for which this test signs nothing.
    let (x, y) = ("axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY", "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU");
    files.write("jwks.json", &format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","kid":"k","x":"{x}","y":"{y}"}}]}}"#));
    let key = format!("listener.name.inline.ssl.keystore.key={}", files.read("broker.key"));
    let chain = format!("listener.name.inline.ssl.keystore.certificate.chain={}", files.read("broker.pem"));
    broker.with(&ACLS).with(&[
        &key,
        &chain,
        "listener.name.store.ssl.keystore.location={files}/broker.p12",
        "ssl.keystore.password=store-Sesame",
        "listener.name.locked.ssl.keystore.location={files}/broker.pem",
        "listener.name.locked.ssl.key.location={files}/locked.key",
        "listener.name.locked.ssl.key.password=key-Sesame",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url=file://{files}/jwks.json",
        "sasl.oauthbearer.expected.issuer=issuer",
        "sasl.oauthbearer.expected.audience=audience",
        "audit.log.file={files}/audit.log",
    ])
}

/// Sends one token that the broker refuses, and returns what the broker says.
fn refusal(broker: &Secured, mechanism: &str, token: &str) -> String {
    let mut wire = broker.connect();
    assert_eq!(wire.ask(&requests::sasl_handshake(mechanism), 1).error_code, 0);
    let mut send = |token: &str| wire.ask(&requests::sasl_authenticate(token.to_owned()), 2);
    let first = send(token);
    let last = if first.error_code == 0 { send("\x01") } else { first.clone() };
    assert_eq!(last.error_code, LOGIN_FAILED, "{token:?}");
    format!("{first:?}\n{last:?}")
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn no_secret_appears_in_logs_pages_or_responses() {
    let mut broker = with_secrets().started();
    let mut admin = broker.login("admin");
    admin.create_user("carol", &password("carol"));
    Link::tls(&broker.address("STORE"), &broker.files, None).logged_in("alice");
    for listener in ["LOCKED", "INLINE"] {
        assert!(Link::tls(&broker.address(listener), &broker.files, None).is_served_with(&broker.files, "broker"));
    }
    broker.login("carol");
    let [header, claims] =
        [r#"{"alg":"ES256","kid":"k"}"#, r#"{"sub":"eve"}"#].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    for (mechanism, token) in [
        ("PLAIN", "\0alice\0wrong-Sesame"),
        ("PLAIN", "alice:malformed-Sesame"),
        ("SCRAM-SHA-256", "\0alice\0misplaced-Sesame"),
        ("OAUTHBEARER", &format!("n,,\x01auth=Bearer {header}.{claims}.SesameSesame\x01\x01")),
        ("OAUTHBEARER", "n,,\x01auth=Bearer opaque-Sesame\x01\x01"),
    ] {
        assert_no_secret(&broker, "a refusal", &refusal(&broker, mechanism, token));
    }

    let configs = admin.describe_configs((BROKER, "1"), None).configs;
    assert_no_secret(&broker, "DescribeConfigs", &format!("{configs:#?}"));
    let secret = configs.iter().find(|config| config.name.as_str() == "ssl.keystore.password");
    assert_eq!(secret.map(|config| (config.is_sensitive, config.value.clone())), Some((true, None)));
    assert_no_secret(&broker, "a described user", &format!("{:?}", admin.ask(&describe_user("carol"), 0)));
    for page in ["/", "/?broker=1", "/metrics", "/ready", "/stoppable"] {
        assert_no_secret(&broker, page, &broker.admin_get(page).expect("the admin port answers"));
    }
    let printed = run(broker.next_command().arg("--print-config"), b"", LIMIT);
    assert!(printed.status.success() && printed.stdout.contains("ssl.keystore.password"), "{}", printed.stderr);
    assert_no_secret(&broker, "--print-config", &(printed.stdout + &printed.stderr));

    assert!(broker.stop(LIMIT).success());
    assert_no_secret(&broker, "the log", &broker.log());
    let audit = broker.files.read("audit.log");
    assert!(audit.contains("alice"), "{audit}");
    assert_no_secret(&broker, "the audit log", &audit);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn no_secret_appears_in_the_reason_for_a_failed_start() {
    let mut broker = with_secrets();
    broker.files.write("bad-users", "alice:fine\nbob bob-Sesame\n");
    let key = broker.files.read("broker.key");
    let cut_key = format!("listener.name.inline.ssl.keystore.key={}", &key[..key.len() - 40]);
    let good = broker.options.clone();
    for (setting, named) in [
        ("listener.name.store.ssl.keystore.password=wrong-Sesame", "broker.p12"),
        ("listener.name.locked.ssl.key.password=wrong-Sesame", "locked.key"),
        (&format!("listener.name.locked.ssl.key.location={key}"), "ssl.key.location: (hidden) is no file"),
        ("sasl.users.file=bob:bob-Sesame", "sasl.users.file: (hidden)"),
        (&cut_key, "ssl.keystore.key"),
        ("sasl.users.file={files}/bad-users", "bad-users"),
        ("sasl.jaas.config=PlainLoginModule required user_bob=\"bob-Sesame\";", "sasl.users.file"),
        ("ssl.keystore.pasword=misspelt-Sesame", "ssl.keystore.pasword"),
        ("listener.name.absent.ssl.key.password=unused-Sesame", "absent"),
    ] {
        broker.options = good.clone();
        broker = broker.with(&[setting]);
        let output = run(&mut broker.next_command(), b"", LIMIT);
        assert!(!output.status.success() && output.stderr.contains(named), "{setting}: {}", output.stderr);
        assert_no_secret(&broker, setting, &(output.stdout + &output.stderr));
    }
}

#[test]
fn a_line_break_in_a_name_forges_no_line_of_a_log() {
    const NAME: &str = "eve\nFORGED\rFORGED\x1b[2J";
    let mut broker = Secured::new(SASL).with(&ACLS).with(&["audit.log.file={files}/audit.log"]);
    broker.options.arguments.extend(TRACE.map(String::from));
    broker.launch();
    let connect = || Wire::connect_as(&broker.bootstrap(), NAME);
    assert_eq!(connect().try_login(NAME, "wrong"), Some(LOGIN_FAILED));
    assert_ne!(connect().ask(&requests::sasl_handshake(NAME), 1).error_code, 0);
    let mut alice = connect().logged_in("alice");
    alice.ask(&requests::metadata(NAME, true), 12);
    alice.ask(&requests::find_group_coordinator(NAME), 3);
    let mut admin = connect().logged_in("admin");
    admin.set_acls(NAME, &[allow(NAME, Operation::Read, Kind::Group, NAME)]);
    admin.set_quota(&[("client-id", Some(NAME))], "producer_byte_rate", Some(1e6));
    admin.create_user(NAME, "right");
    let mut eve = connect();
    if eve.try_login(NAME, "right") == Some(0) {
        eve.write_code(NAME);
    }

    assert!(broker.stop(LIMIT).success());
    let audit = broker.files.read("audit.log");
    assert!(audit.contains("FORGED"), "{audit}");
    for line in [broker.log(), audit].iter().flat_map(|log| log.split(['\n', '\r'])) {
        assert!(!line.starts_with("FORGED") && !line.contains('\x1b'), "{line:?}");
    }
}
