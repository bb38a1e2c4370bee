//! Converts Kafka's Kerberos settings. Kafka takes its keytab and its principal from JAAS settings, whereas Chronik has
//! plain settings for the keytab and the service name.

use super::draft::Draft;
use super::properties::Property;

/// The name of a listener's JAAS setting for Kerberos, without the prefix `listener.name.NAME.`.
pub(super) const JAAS_SETTING: &str = "gssapi.sasl.jaas.config";
const KEYTAB_SETTING: &str = "sasl.kerberos.keytab";
const SERVICE_NAME_SETTING: &str = "sasl.kerberos.service.name";

pub(super) fn convert_jaas(property: &Property, draft: &mut Draft) {
    let listener_prefix = property.name.trim_end_matches(JAAS_SETTING);
    let options = property.free_text().ok().and_then(|text| kafka_client::jaas::options(text).ok()).unwrap_or_default();
    match options.get("keyTab").filter(|path| path.starts_with('/')) {
        Some(path) => draft.set(&format!("{listener_prefix}{KEYTAB_SETTING}"), path, property.origin()),
        None => draft.discard(property, "it names no keytab by an absolute path"),
    }
    // Kafka takes its service name from the JAAS principal, even if `sasl.kerberos.service.name` differs.
    if let Some((service, _)) = options.get("principal").and_then(|principal| principal.split_once('/')) {
        draft.set(&format!("{listener_prefix}{SERVICE_NAME_SETTING}"), service, property.origin());
    }
}

/// Marks the keytab as a setting that the user must fill in, if a listener with GSSAPI has none. `listener_prefix` is
/// the prefix of that listener's setting names.
pub(super) fn require_keytab(listener_prefix: &str, draft: &mut Draft) {
    if !draft.has(&format!("{listener_prefix}{KEYTAB_SETTING}")) {
        draft.gap(
            KEYTAB_SETTING,
            "the keyTab of the section KafkaServer in Kafka's JAAS file",
            Some("/etc/chronik/kafka.keytab"),
        );
    }
    let note = "The keytab needs a key for each host name by which clients reach this broker.".to_owned();
    if !draft.notes.contains(&note) {
        draft.notes.push(note);
    }
}
