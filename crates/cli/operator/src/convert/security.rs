//! Converts the settings of TLS, SASL and ACLs, and finds what the operator must bring along in another way.
//!
//! *Invariants*: the broker admits no client that Kafka refused for its settings. A protection that cannot be carried over
//! becomes a gap or a [`Loss`]. A setting that no listener uses is dropped, because the broker would refuse it.

use auth::principal::kerberos::NameRules;
use auth::settings::Mechanism;
use config::broker;
use config::value::Kind;

use super::draft::{Draft, Loss};
use super::kerberos;
use super::listeners::Listeners;
use super::properties::{Properties, Property, items};

const OF_LISTENER: &str = "listener.name.";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const PRINCIPAL_RULES_SETTING: &str = "sasl.kerberos.principal.to.local.rules";
const AUTHORIZER: &str = "authorizer.class.name";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// They have the same rules.
const KAFKAS_AUTHORIZERS: [&str; 3] =
    [STANDARD_AUTHORIZER, "kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

/// Words in the names of settings that protect a cluster. Such settings also come with the prefix of a listener or of a
/// vendor.
const WORDS: [&str; 8] =
    ["sasl", "ssl", "authorizer", "acl", "super.users", "delegation.token", "principal.builder", "max.reauth"];

/// Endings of settings that others depend on, each with a value that stands in for it in a gap.
pub(super) const EXAMPLE_VALUES: [(&str, &str); 10] = [
    (PRINCIPAL_RULES_SETTING, "RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//"),
    ("ssl.keystore.location", "/etc/chronik/broker.pem"),
    ("ssl.truststore.location", "/etc/chronik/ca.pem"),
    ("ssl.keystore.key", "-----BEGIN PRIVATE KEY----- ..."),
    ("ssl.keystore.certificate.chain", "-----BEGIN CERTIFICATE----- ..."),
    ("ssl.truststore.certificates", "-----BEGIN CERTIFICATE----- ..."),
    ("sasl.oauthbearer.jwks.endpoint.url", "https://login.example.com/keys"),
    ("sasl.oauthbearer.expected.issuer", "https://login.example.com"),
    (MECHANISMS, "SCRAM-SHA-512"),
    (AUTHORIZER, STANDARD_AUTHORIZER),
];

pub(super) fn is_about_security(property: &Property) -> bool {
    let name = format!(".{}.", property.name.to_lowercase());
    !property.is_empty()
        && !name.starts_with(".zookeeper.")
        && WORDS.iter().any(|word| name.contains(&format!(".{word}.")))
}

/// Takes the settings of security, and all that belong to one listener.
pub(super) fn convert(properties: &mut Properties, listeners: &Listeners, draft: &mut Draft) {
    let is_ours = |it: &&Property| is_about_security(it) || it.name.starts_with(OF_LISTENER);
    let mut names: Vec<_> = properties.iter().filter(is_ours).map(|it| (it.line, it.name.clone())).collect();
    // JAAS settings are converted last, so that the service name in their principal overrides
    // `sasl.kerberos.service.name`.
    names.sort_by_key(|(line, name)| (name.ends_with(kerberos::JAAS_SETTING), *line));
    for property in names.iter().filter_map(|(_, name)| properties.take(name)) {
        // Kafka takes these with or without the mechanism's name.
        let name = property.name.replace(".oauthbearer.sasl.oauthbearer.", ".sasl.oauthbearer.");
        let name = name.replace(".gssapi.sasl.kerberos.", ".sasl.kerberos.");
        let (owner, plain) = match name.strip_prefix(OF_LISTENER).and_then(|rest| rest.split_once('.')) {
            Some((owner, plain)) => (Some(owner), plain),
            None => (None, &*name),
        };
        let needs = ["SSL", "SASL"].into_iter().find(|it| plain.starts_with(&format!("{}.", it.to_lowercase())));
        match broker::setting(&name) {
            None if plain == kerberos::JAAS_SETTING && listeners.may_have(owner, "SASL") => {
                kerberos::convert_jaas(&property, draft)
            }
            None => drop_unsupported(&property, plain, draft),
            Some(_) if !listeners.may_have(owner, needs.unwrap_or_default()) => {
                draft.discard(&property, "no listener for clients uses it");
            }
            Some(setting) => carry_over(&property, &name, setting.kind, draft),
        }
    }
    listeners.with_sasl().for_each(|listener| require_users(listener, draft));
    if draft.has(AUTHORIZER) {
        draft.lose(Loss::Acls, AUTHORIZER);
        if draft.value("allow.everyone.if.no.acl.found") == Some("true") {
            draft.lose(Loss::Acls, "allow.everyone.if.no.acl.found: UNTIL THEN EVERY CLIENT MAY DO EVERYTHING");
        }
    }
    if draft.has_secrets() {
        draft.notes.push("The settings contain passwords or keys: let only the broker's user read the file.".into());
    }
}

/// After the quorum is converted. Kafka's key stores are not reused here: whoever has a certificate of the CA that the
/// peers trust can join the cluster.
pub(super) fn protect_peers(listeners: &Listeners, draft: &mut Draft) {
    if !draft.has("raft-addr") || !(listeners.was_protected() || draft.has(AUTHORIZER)) {
        return;
    }
    draft.lose(Loss::Peers, "peer.tls");
    let why =
        "only TLS protects the peer port. If only brokers can reach it, write \"off\" and delete the lines peer.ssl.*";
    draft.gap("peer.tls", why, Some("require"));
    let why = "this broker's key and certificate for other brokers; `chronik init-secure` makes them";
    draft.gap("peer.ssl.keystore.location", why, Some("/etc/chronik/peer.pem"));
    draft.gap("peer.ssl.truststore.location", "a CA that signs only brokers", Some("/etc/chronik/peer-ca.pem"));
}

fn drop_unsupported(property: &Property, plain: &str, draft: &mut Draft) {
    let refusal = broker::without_effect().find(|(refused, _)| *refused == plain).map(|(_, why)| why);
    match refusal {
        _ if plain == kerberos::JAAS_SETTING => draft.discard(property, "no listener for clients uses it"),
        _ if plain.ends_with("sasl.jaas.config") => draft.lose(Loss::Users, property.origin()),
        _ if !is_about_security(property) => draft.discard(property, "a listener has no such setting of its own"),
        Some(why) if !plain.ends_with(".class") && !plain.starts_with("delegation.") => draft.discard(property, why),
        Some(_) | None => draft.lose(Loss::Other, property.origin()),
    }
}

fn carry_over(property: &Property, name: &str, kind: Kind, draft: &mut Draft) {
    let origin = property.origin();
    let is_free = matches!(kind, Kind::Secret) || ["super.users", ".rules", ".url"].iter().any(|it| name.ends_with(it));
    let value = if is_free { property.free_text() } else { property.value() }.and_then(|text| {
        let text = translate(name, text, &origin, draft)?;
        // The parser's own message would quote the value.
        let parsed = kind.parse(name, &text);
        let parsed = parsed.map_err(|_| format!("{origin} has a value that this broker refuses; allowed: {kind}"))?;
        Ok(if matches!(kind, Kind::Secret) { text } else { parsed.to_string() })
    });
    match value {
        Ok(text) => {
            if name.ends_with(".location") && !text.starts_with('/') {
                draft.notes.push(format!("{origin} is a relative path. Here it begins at the settings file's folder."));
            }
            draft.set(name, text, origin);
        }
        Err(why) => draft.gap(name, why, example(name)),
    }
}

fn example(name: &str) -> Option<&'static str> {
    EXAMPLE_VALUES.iter().find(|(ending, _)| name.ends_with(ending)).map(|(_, example)| *example)
}

/// Leaves out what this broker lacks.
fn translate(name: &str, text: &str, origin: &str, draft: &mut Draft) -> Result<String, String> {
    let only = |known: &[&str]| {
        let (kept, others): (Vec<&str>, Vec<&str>) = items(text).partition(|item| known.contains(item));
        let none = format!("{origin} has none of {}", known.join(", "));
        (Some(kept.join(",")).filter(|kept| !kept.is_empty()).ok_or(none), others)
    };
    if name.ends_with(MECHANISMS) {
        let (kept, others) = only(&Mechanism::NAMES);
        if !others.is_empty() {
            draft.lose(Loss::Other, origin);
        }
        kept
    } else if name.ends_with("ssl.enabled.protocols") {
        let (kept, others) = only(&["TLSv1.2", "TLSv1.3"]);
        draft.notes.extend(others.first().map(|_| format!("{origin}: versions before TLSv1.2 are left out.")));
        kept
    } else if name == AUTHORIZER {
        let is_kafkas = KAFKAS_AUTHORIZERS.contains(&text);
        is_kafkas
            .then(|| STANDARD_AUTHORIZER.into())
            .ok_or(format!("{origin} is a plugin; only Kafka's ACLs are built in"))
    } else if name.ends_with(PRINCIPAL_RULES_SETTING) {
        NameRules::parse(text).map(|_| text.to_owned()).map_err(|why| format!("{origin}: {why}"))
    } else if name.ends_with("ssl.client.auth") {
        Ok(text.to_lowercase())
    } else {
        Ok(text.to_owned())
    }
}

/// Kafka keeps its users in JAAS files and in its metadata, so a listener with passwords starts without any.
fn require_users(listener: &str, draft: &mut Draft) {
    let prefix = format!("{OF_LISTENER}{}.", listener.to_lowercase());
    let own = format!("{prefix}{MECHANISMS}");
    let name = if draft.has(&own) { &own } else { MECHANISMS };
    if !draft.has(name) {
        draft.set(name, Mechanism::Gssapi.name(), "Kafka's default");
    }
    let mechanisms =
        Vec::from_iter(items(draft.value(name).or(example(name)).unwrap_or_default()).filter_map(Mechanism::named));
    if mechanisms.contains(&Mechanism::Gssapi) {
        kerberos::require_keytab(&prefix, draft);
    }
    if mechanisms.iter().any(|it| matches!(it, Mechanism::Plain | Mechanism::Scram(_))) {
        draft.lose(Loss::Users, format!("listener {listener}"));
        if !draft.has("sasl.users.file") {
            let why = "a file with lines name:password, at least for an administrator";
            draft.gap("sasl.users.file", why, Some("/etc/chronik/users"));
        }
    }
}
