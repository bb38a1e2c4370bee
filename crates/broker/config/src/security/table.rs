//! The tables of the settings of security, and the checks of their texts.

use std::collections::BTreeMap;
use std::net::IpAddr;

use auth::principal::Rules;
use auth::principal::kerberos::NameRules;
use auth::settings::{Mechanism, Secret};

use crate::setting::settings;
use crate::value::{Kind, at_least, between};

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const NO_LIMIT: &str = "2147483647";
const PATH: Kind = Kind::Text(|text| if text.is_empty() { Err("it is empty".into()) } else { Ok(()) });
const TEXT: Kind = Kind::Text(|_| Ok(()));
const STORE_TYPE: Kind = Kind::Text(check_store_type);

settings! {
    /// The settings that apply to the whole broker.
    pub struct SecuritySettings {
        /// The listeners for clients, as `NAME://HOST:PORT`, separated by commas. An empty host means all interfaces.
        /// This setting replaces `--kafka-port`, `--bind-addr` and `--advertised-addr`. Other brokers are told the
        /// advertised host of the first listener.
        listeners: Option<String> = "listeners", TEXT, None;
        /// The clients of each listener are told to connect to these addresses. The default is the listener's own host
        /// and port, with `localhost` if it binds to all interfaces.
        advertised_listeners: String = "advertised.listeners", TEXT, Some("");
        /// `NAME:PROTOCOL` for each listener that is not named after its protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or
        /// SASL_SSL.
        listener_security_protocol_map: String = "listener.security.protocol.map", TEXT, Some("");
        /// Kafka's `StandardAuthorizer` turns ACLs on.
        authorizer_class_name: Option<String> = "authorizer.class.name", Kind::Text(check_authorizer), None;
        /// Principals that may do everything, such as `User:admin`, separated by semicolons.
        super_users: String = "super.users", Kind::Text(check_principals), Some("");
        /// Lets everyone use a resource that has no ACL at all.
        allow_everyone_if_no_acl_found: bool = "allow.everyone.if.no.acl.found", Kind::Bool, Some("false");
        /// The time before a failed login is answered, in milliseconds.
        connection_failed_authentication_delay_ms: u64 =
            "connection.failed.authentication.delay.ms", Kind::Int(between(0, 5000)), Some("100");
        /// The broker accepts at most this many client connections from one address. `chronik config set` can change it
        /// at run time, to 4 or more.
        max_connections_per_ip: usize = "max.connections.per.ip", Kind::Int(at_least(0)), Some(NO_LIMIT);
        /// Gives single addresses their own limits, as `IP:COUNT`, separated by commas. `chronik config set` can change
        /// it at run time.
        max_connections_per_ip_overrides: String =
            "max.connections.per.ip.overrides", Kind::Text(|text| limits_by_ip(text).map(drop)), Some("");
        /// The broker accepts at most this many client connections in a second, and lets further ones wait. `chronik
        /// config set` can change it at run time, to 4 or more.
        max_connection_creation_rate: u64 = "max.connection.creation.rate", Kind::Int(at_least(1)), Some(NO_LIMIT);
        /// An idle client saves up its quota for a burst. It can save for this many windows, minus one.
        quota_window_num: u64 = "quota.window.num", Kind::Int(between(1, 3600)), Some("11");
        /// A quota window lasts this many seconds.
        quota_window_size_seconds: u64 = "quota.window.size.seconds", Kind::Int(between(1, 3600)), Some("1");
        /// The file for the audit log: logins, denials and changes, one JSON object a line.
        audit_log_file: Option<String> = "audit.log.file", PATH, None;
        /// Turns on mutual TLS between brokers, with the stores of `peer.ssl.*`. With `prefer`, connections without TLS
        /// still work. It is off by default, but a broker that checks its clients needs a value, unless its peer port
        /// is on loopback.
        peer_tls: Option<String> = "peer.tls", Kind::OneOf(&["off", "prefer", "require"]), None;
        /// A peer's certificate must have one of these subject alternative names, separated by commas. By default any
        /// name is allowed.
        peer_ssl_allowed_names: String = "peer.ssl.allowed.names", TEXT, Some("");
        /// With `basic`, the admin listener asks for the name and password of a user, except on `/live` and `/ready`.
        /// With `none`, it shows everything to everyone. By default, a broker that checks its clients shows the names
        /// of topics and groups only to a user.
        admin_authentication: Option<String> = "admin.authentication", Kind::OneOf(&["none", "basic"]), None;
    }
}

settings! {
    /// The settings that a listener may have for itself.
    pub struct ListenerSettings {
        /// The file with the key and its certificates: PEM, PKCS#12 or JKS.
        ssl_keystore_location: Option<String> = "ssl.keystore.location", PATH, None;
        /// The password of the key store.
        ssl_keystore_password: Option<Secret> = "ssl.keystore.password", Kind::Secret, None;
        /// Accepts PEM, PKCS12 or JKS. The broker detects the format from the file's content in any case.
        ssl_keystore_type: Option<String> = "ssl.keystore.type", STORE_TYPE, None;
        /// PEM file with the key, if the key store has only certificates.
        ssl_key_location: Option<String> = "ssl.key.location", PATH, None;
        /// The password of the key, if it is encrypted.
        ssl_key_password: Option<Secret> = "ssl.key.password", Kind::Secret, None;
        /// The key as PEM, instead of a file.
        ssl_keystore_key: Option<Secret> = "ssl.keystore.key", Kind::Secret, None;
        /// The certificates of `ssl.keystore.key`, as PEM.
        ssl_keystore_certificate_chain: Option<Secret> = "ssl.keystore.certificate.chain", Kind::Secret, None;
        /// This file holds the authorities that sign clients' certificates. The broker never uses the system's trust
        /// store for clients.
        ssl_truststore_location: Option<String> = "ssl.truststore.location", PATH, None;
        /// The password of the trust store.
        ssl_truststore_password: Option<Secret> = "ssl.truststore.password", Kind::Secret, None;
        /// Accepts PEM, PKCS12 or JKS. The broker detects the format from the file's content in any case.
        ssl_truststore_type: Option<String> = "ssl.truststore.type", STORE_TYPE, None;
        /// The trusted certificates as PEM, instead of a file.
        ssl_truststore_certificates: Option<Secret> = "ssl.truststore.certificates", Kind::Secret, None;
        /// Decides whether clients show a certificate. For a listener with SASL, set it with that listener's prefix.
        ssl_client_auth: String = "ssl.client.auth", Kind::OneOf(&["none", "requested", "required"]), Some("none");
        /// How the subject of a client's certificate becomes a user's name: `RULE:regex/replacement/[LU]` or `DEFAULT`,
        /// separated by commas.
        ssl_principal_mapping_rules: String =
            "ssl.principal.mapping.rules", Kind::Text(|text| Rules::parse(text).map(drop)), Some("DEFAULT");
        /// Clients may use these versions of TLS.
        ssl_enabled_protocols: Vec<String> = "ssl.enabled.protocols", Kind::ListOf(&["TLSv1.2", "TLSv1.3"]), Some("TLSv1.2,TLSv1.3");
        /// Clients may use these cipher suites, given by their IANA names and separated by commas. The default is all
        /// suites with forward secrecy and AEAD.
        ssl_cipher_suites: String = "ssl.cipher.suites", TEXT, Some("");
        /// Clients may use these SASL mechanisms. Kafka's default is GSSAPI.
        sasl_enabled_mechanisms: Vec<String> =
            "sasl.enabled.mechanisms", Kind::ListOf(&Mechanism::NAMES), Some("SCRAM-SHA-256,SCRAM-SHA-512");
        /// This file has a line `name:password` for each user. These users can log in with PLAIN or SCRAM, and you need
        /// no running cluster to create them.
        sasl_users_file: Option<String> = "sasl.users.file", PATH, None;
        /// The largest request before a login, in bytes.
        sasl_server_max_receive_size: usize = "sasl.server.max.receive.size", Kind::Int(between(1024, 1 << 20)), Some("524288");
        /// The file with the broker's keys for GSSAPI. The default is that of the Kerberos library, which `KRB5_KTNAME` sets.
        sasl_kerberos_keytab: Option<String> = "sasl.kerberos.keytab", PATH, None;
        /// The first component of the broker's Kerberos principals, as in `kafka/HOST@REALM`.
        sasl_kerberos_service_name: String =
            "sasl.kerberos.service.name", Kind::Text(check_kerberos_service_name), Some("kafka");
        /// How a Kerberos principal becomes a user's name: `RULE:[N:format](regex)s/regex/replacement/[g][LU]` or
        /// `DEFAULT`, separated by commas.
        sasl_kerberos_principal_to_local_rules: String =
            "sasl.kerberos.principal.to.local.rules", Kind::Text(|text| NameRules::parse(text).map(drop)), Some("DEFAULT");
        /// Where the keys for tokens come from: `https://` or `file://`.
        sasl_oauthbearer_jwks_endpoint_url: Option<String> = "sasl.oauthbearer.jwks.endpoint.url", Kind::Text(check_jwks_url), None;
        /// The broker reloads the keys for tokens after this many milliseconds.
        sasl_oauthbearer_jwks_endpoint_refresh_ms: u64 =
            "sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long(at_least(1000)), Some("3600000");
        /// The `iss` that a token must have.
        sasl_oauthbearer_expected_issuer: Option<String> = "sasl.oauthbearer.expected.issuer", PATH, None;
        /// Values, separated by commas, of which a token's `aud` must have one. If unset, a token must have no `aud`.
        sasl_oauthbearer_expected_audience: Option<String> = "sasl.oauthbearer.expected.audience", PATH, None;
        /// The claim with the user's name.
        sasl_oauthbearer_sub_claim_name: String = "sasl.oauthbearer.sub.claim.name", PATH, Some("sub");
        /// How far the clocks of the broker and of the issuer may differ, in seconds.
        sasl_oauthbearer_clock_skew_seconds: u64 = "sasl.oauthbearer.clock.skew.seconds", Kind::Int(at_least(0)), Some("30");
        /// A SASL client must log in again after this many milliseconds. With 0, it must do so only when its token
        /// expires.
        connections_max_reauth_ms: u64 = "connections.max.reauth.ms", Kind::Long(between(0, 1 << 40)), Some("0");
    }
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Names from certificates contain commas.
pub(super) fn principals(text: &str) -> impl Iterator<Item = &str> {
    text.split(';').map(str::trim).filter(|word| !word.is_empty())
}

fn check_principals(text: &str) -> Result<(), String> {
    match principals(text)
        .find(|it| it.strip_prefix("User:").is_none_or(|name| name.is_empty() || name.contains("User:")))
    {
        Some(wrong) => Err(format!("{wrong} is not one principal: write User:NAME, and separate them by semicolons")),
        None => Ok(()),
    }
}

fn check_authorizer(text: &str) -> Result<(), String> {
    if [AUTHORIZER, ""].contains(&text) {
        Ok(())
    } else {
        Err(format!("no classes are loaded; only {AUTHORIZER} is built in"))
    }
}

fn check_store_type(text: &str) -> Result<(), String> {
    let is_known = ["PEM", "PKCS12", "JKS"].iter().any(|known| known.eq_ignore_ascii_case(text));
    if is_known { Ok(()) } else { Err("give PEM, PKCS12 or JKS".into()) }
}

fn check_kerberos_service_name(text: &str) -> Result<(), String> {
    if text.is_empty() || text.contains(['/', '@']) {
        return Err("give only the part of the principal before its slash, such as kafka".into());
    }
    Ok(())
}

fn check_jwks_url(text: &str) -> Result<(), String> {
    match url::Url::parse(text) {
        Ok(url) if url.password().is_some() => Err("give a URL without a password: its keys are public".into()),
        Ok(url) if ["https", "file"].contains(&url.scheme()) => Ok(()),
        Ok(_) | Err(_) => Err("give a URL that begins with https:// or file://".into()),
    }
}

pub(crate) fn limits_by_ip(text: &str) -> Result<BTreeMap<IpAddr, usize>, String> {
    let parse = |word: &str| {
        let (ip, count) = word.rsplit_once(':')?;
        Some((ip.trim().trim_matches(['[', ']']).parse::<IpAddr>().ok()?.to_canonical(), count.trim().parse().ok()?))
    };
    words(text)
        .map(|word| parse(word).ok_or_else(|| format!("{word} is not IP:COUNT; host names are not looked up")))
        .collect()
}
