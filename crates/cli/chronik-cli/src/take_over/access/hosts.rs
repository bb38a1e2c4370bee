//! Converts the hosts of Kafka's ACLs. Kafka compares them with Java's text of the client's address, while Chronik
//! compares addresses.
//!
//! *Invariants*: a copy never allows more than its original, and never denies less.

use std::net::IpAddr;

use auth::acl::Acl;

use super::is_denial;

/// Returns the copy, and a remark if the ACL matches no client in Kafka. `is_here`: Chronik has it unchanged.
pub(super) fn copy(acl: Acl, kafka_knows_subnets: bool, is_here: bool) -> (Acl, Option<String>) {
    // Java adds the interface to a link-local address.
    if let Some((address, _)) = acl.host.split_once('%').filter(|_| is_denial(&acl) && !acl.host.contains('/')) {
        return (Acl { host: address.to_owned(), ..acl.clone() }, None);
    }
    let why = match spelling_in_java(&acl.host) {
        Some(spelling) => format!("which spells that address {spelling}"),
        None if acl.has_subnet() && !kafka_knows_subnets => "whose metadata.version has no subnets".to_owned(),
        None => return (acl, None),
    };
    let (copy, here) = match is_here || is_denial(&acl) {
        true => (acl.clone(), "but it takes effect here"),
        false => (acl.voided(), "and it has no effect here either"),
    };
    (copy, Some(format!("ACL ({acl}) matches no client in Kafka, {why}, {here}")))
}

/// `None`: Java spells it the same way, or it is no address.
fn spelling_in_java(host: &str) -> Option<String> {
    let text = match host.parse::<IpAddr>().ok()?.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => {
            let zone = if address.is_unicast_link_local() { "%INTERFACE" } else { "" };
            address.segments().map(|it| format!("{it:x}")).join(":") + zone
        }
    };
    (text != host).then_some(text)
}

#[cfg(test)]
mod tests {
    use auth::acl::Pattern;
    use auth::acl::Permission::{Allow, Deny};

    use super::super::tests::rule;
    use super::*;

    #[test]
    fn a_copy_allows_no_more_and_denies_no_less() {
        let copied = |host: &str| {
            [Allow, Deny]
                .map(|it| copy(Acl { host: host.to_owned(), ..rule(it, Pattern::Literal, "t") }, false, false).0.host)
        };
        for host in ["*", "10.0.0.1", "0:0:0:0:0:0:0:1", "2001:db8:0:0:0:0:0:a", "fe80::%2/10"] {
            assert_eq!(copied(host), [host, host]);
        }
        for host in ["::1", "::ffff:10.0.0.1", "0:0:0:0:0:ffff:a00:1", "2001:DB8:0:0:0:0:0:A", "fe80:0:0:0:0:0:0:1"] {
            assert_eq!(copied(host), [&format!("void({host})"), host]);
        }
        assert_eq!(copied("10.0.0.0/8"), ["void(10.0.0.0/8)", "10.0.0.0/8"]);
        assert_eq!(copied("fe80:0:0:0:0:0:0:1%2"), ["fe80:0:0:0:0:0:0:1%2", "fe80:0:0:0:0:0:0:1"]);
    }
}
