//! Reads settings from environment variables: `CHRONIK_` and the setting's name in capitals.
//!
//! *Invariants*: a variable with our prefix is a setting, belongs to another of our programs, or was made by Kubernetes
//! for a Service; any other is refused.
//! *Why Kubernetes*: it gives every container variables named after each Service of its namespace, and a Service in
//! front of this broker is often called `chronik` or `chronik-kafka`. The variable
//! `CHRONIK_KAFKA_PORT=tcp://10.0.0.1:9092` then has the name of a setting, so only its value shows where it comes
//! from.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::process::ProcessSettings;
use super::{CONFIG_VARIABLE, ConfigError, Given, Origin, VARIABLE_PREFIX, broker, security, setting, suggest};

const PROTOCOLS: [&str; 3] = ["tcp", "udp", "sctp"];

/// A variable with this prefix replaces a setting's default, so the file overrides it. The container image sets some.
const FALLBACK_PREFIX: &str = "CHRONIK_FALLBACK_";

pub(super) fn is_fallback(origin: &Origin) -> bool {
    matches!(origin, Origin::Environment(variable) if variable.starts_with(FALLBACK_PREFIX))
}

/// Returns the settings found in the variables, and an error for each unknown variable with our prefix.
pub(super) fn read(variables: &[(String, String)]) -> (Vec<Given>, Vec<ConfigError>) {
    // Our own names come last and win: CHRONIK_NODE_ID means `node-id`, not Kafka's `node.id`.
    let own = ProcessSettings::TABLE.iter().map(|setting| setting.name);
    let known = LazyCell::new(|| {
        BTreeMap::from_iter(broker::names().chain(own).map(|name| (setting::variable_of(name), name)))
    });
    let (mut given, mut unknown) = (Vec::new(), Vec::new());
    let ours = variables.iter().filter(|(variable, text)| {
        variable.starts_with(VARIABLE_PREFIX) && !is_read_elsewhere(variable) && !is_of_a_service(variable, text)
    });
    for (variable, text) in ours {
        let origin = Origin::Environment(variable.clone());
        let variable = &variable.replacen(FALLBACK_PREFIX, VARIABLE_PREFIX, 1);
        if let Some(name) =
            known.get(variable).map(|name| (*name).into()).or_else(|| security::name_of_variable(variable))
        {
            given.push(Given { name, text: text.clone(), origin });
        } else {
            let why = format!("there is no such variable{}", hint(variable, &known));
            unknown.push(ConfigError::Invalid { origin, why });
        }
    }
    (given, unknown)
}

/// The variables of the command line, of the program `chronik`, and of tests.
fn is_read_elsewhere(variable: &str) -> bool {
    [CONFIG_VARIABLE, "CHRONIK_PROFILE"].contains(&variable) || variable.starts_with("CHRONIK_TEST_")
}

fn hint(variable: &str, known: &BTreeMap<String, &str>) -> String {
    // Names are compared without the prefix, because it would make all of them similar.
    let without_prefix = |variable: &str| variable.trim_start_matches(VARIABLE_PREFIX).to_owned();
    let candidates: Vec<String> =
        known.keys().map(String::as_str).chain([CONFIG_VARIABLE]).map(without_prefix).collect();
    let nearest = suggest::nearest(&without_prefix(variable), candidates.iter().map(String::as_str));
    nearest.map_or_else(String::new, |nearest| {
        let nearest = format!("{VARIABLE_PREFIX}{nearest}");
        broker::suggestion(&nearest, known.get(&nearest).copied().unwrap_or_default())
    })
}

/// Is this one of the variables that Kubernetes makes for a Service? For a Service called `x` with a port called
/// `kafka`, these are:
///
/// ```text
/// X_SERVICE_HOST=10.0.0.1     X_PORT=tcp://10.0.0.1:9092            X_PORT_9092_TCP_PROTO=tcp
/// X_SERVICE_PORT=9092         X_PORT_9092_TCP=tcp://10.0.0.1:9092   X_PORT_9092_TCP_PORT=9092
/// X_SERVICE_PORT_KAFKA=9092                                         X_PORT_9092_TCP_ADDR=10.0.0.1
/// ```
fn is_of_a_service(variable: &str, text: &str) -> bool {
    if let Some((protocol, address)) = text.split_once("://") {
        let is_url = PROTOCOLS.contains(&protocol) && address.parse::<SocketAddr>().is_ok();
        return is_url && (variable.ends_with("_PORT") || names_a_port(variable, ""));
    }
    if text.parse::<u16>().is_ok() {
        let is_port = variable.ends_with("_SERVICE_PORT") || variable.contains("_SERVICE_PORT_");
        return is_port || names_a_port(variable, "_PORT");
    }
    if text.parse::<IpAddr>().is_ok() {
        return variable.ends_with("_SERVICE_HOST") || names_a_port(variable, "_ADDR");
    }
    PROTOCOLS.contains(&text) && names_a_port(variable, "_PROTO")
}

/// Whether the name ends with a pattern like `_PORT_9092_TCP` followed by the suffix `end`.
fn names_a_port(variable: &str, end: &str) -> bool {
    let mut words = variable.strip_suffix(end).unwrap_or_default().rsplit('_');
    let is_protocol = |word: &str| PROTOCOLS.iter().any(|protocol| protocol.to_uppercase() == word);
    words.next().is_some_and(is_protocol)
        && words.next().is_some_and(|word| word.parse::<u16>().is_ok())
        && words.next() == Some("PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The variables that the kubelet makes for a Service with two ports.
    fn of_service(name: &str, host: &str) -> Vec<(String, String)> {
        let url = |port: u16| match host.contains(':') {
            true => format!("tcp://[{host}]:{port}"),
            false => format!("tcp://{host}:{port}"),
        };
        let mut variables = vec![
            (format!("{name}_SERVICE_HOST"), host.to_owned()),
            (format!("{name}_SERVICE_PORT"), "9092".to_owned()),
            (format!("{name}_SERVICE_PORT_KAFKA"), "9092".to_owned()),
            (format!("{name}_SERVICE_PORT_ADMIN_HTTP"), "13092".to_owned()),
            (format!("{name}_PORT"), url(9092)),
        ];
        for port in [9092, 13092] {
            variables.extend([
                (format!("{name}_PORT_{port}_TCP"), url(port)),
                (format!("{name}_PORT_{port}_TCP_PROTO"), "tcp".to_owned()),
                (format!("{name}_PORT_{port}_TCP_PORT"), port.to_string()),
                (format!("{name}_PORT_{port}_TCP_ADDR"), host.to_owned()),
            ]);
        }
        variables
    }

    #[test]
    fn variables_of_kubernetes_services_with_our_name_are_ignored() {
        for name in ["CHRONIK", "CHRONIK_KAFKA", "CHRONIK_ADMIN", "CHRONIK_1", "CHRONIK_NODE_ID", "CHRONIK_PORT_1_TCP"]
        {
            for host in ["10.0.0.1", "fd00::1"] {
                assert_eq!(read(&of_service(name, host)), (Vec::new(), Vec::new()), "{name}");
            }
        }
    }

    #[test]
    fn only_the_port_settings_share_names_with_kubernetes_variables() {
        let own = ProcessSettings::TABLE.iter().map(|setting| setting.name);
        let names: Vec<&str> = broker::names().chain(own).collect();
        let values = ["10.0.0.1", "9092", "tcp", "tcp://10.0.0.1:9092"];
        let is_taken = |name: &&str| values.iter().any(|value| is_of_a_service(&setting::variable_of(name), value));
        let taken: Vec<&str> = names.into_iter().filter(is_taken).collect();
        assert_eq!(taken, ["kafka-port", "admin-port"]);
    }

    #[test]
    fn a_setting_is_read_beside_the_variables_of_a_kubernetes_service() {
        let mut variables = of_service("CHRONIK", "10.0.0.1");
        variables.push(("CHRONIK_KAFKA_PORT".into(), "9094".into()));
        let (given, unknown) = read(&variables);
        assert_eq!((given.len(), unknown.len()), (1, 0));
        assert_eq!((given[0].name.as_str(), given[0].text.as_str()), ("kafka-port", "9094"));
    }

    #[test]
    fn a_mistyped_variable_that_looks_like_a_services_is_reported() {
        for (variable, text) in [
            ("CHRONIK_KAFKA_PROT", "9092"),
            ("CHRONIK_BIND_PORT", "9092"),
            ("CHRONIK_HOST", "10.0.0.1"),
            ("CHRONIK_BIND_ADR", "10.0.0.1"),
            ("CHRONIK_PEERS_1", "tcp://10.0.0.1:9092"),
            ("CHRONIK_SERVICE_HOST", "kafka.example.com"),
        ] {
            assert_eq!(read(&[(variable.into(), text.into())]).1.len(), 1, "{variable}");
        }
    }
}
