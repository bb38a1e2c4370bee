//! Converts Kafka's Kerberos settings. Kafka takes its keytab and its principal from JAAS settings, whereas Chronik has
//! plain settings for the keytab and the service name.

use super::draft::Draft;
use super::properties::Property;

/// The name of a listener's JAAS setting for Kerberos, without the prefix `listener.name.NAME.`.
pub(super) const JAAS: &str = "gssapi.sasl.jaas.config";
const KEYTAB: &str = "sasl.kerberos.keytab";
const SERVICE: &str = "sasl.kerberos.service.name";

pub(super) fn convert_jaas(property: &Property, draft: &mut Draft) {
    let prefix = property.name.trim_end_matches(JAAS);
    let options = property.free_text().ok().and_then(|text| kafka_client::jaas::options(text).ok()).unwrap_or_default();
    match options.get("keyTab").filter(|path| path.starts_with('/')) {
        Some(path) => draft.set(&format!("{prefix}{KEYTAB}"), path, property.origin()),
        None => draft.discard(property, "it names no keytab by an absolute path"),
    }
    // Kafka takes its service name from the JAAS principal, even if `sasl.kerberos.service.name` differs.
    if let Some((service, _)) = options.get("principal").and_then(|principal| principal.split_once('/')) {
        draft.set(&format!("{prefix}{SERVICE}"), service, property.origin());
    }
}

/// Asks the user to fill in a keytab if the listener has none. `prefix` begins the setting names of a listener that has
/// GSSAPI.
pub(super) fn require_keytab(prefix: &str, draft: &mut Draft) {
    if !draft.has(&format!("{prefix}{KEYTAB}")) {
        draft.gap(
            KEYTAB,
            "the keyTab of the section KafkaServer in Kafka's JAAS file",
            Some("/etc/chronik/kafka.keytab"),
        );
    }
    let note = "The keytab needs a key for each host name by which clients reach this broker.".to_owned();
    if !draft.notes.contains(&note) {
        draft.notes.push(note);
    }
}
