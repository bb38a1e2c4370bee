//! Converts the hosts of Kafka's ACLs. Kafka compares them with Java's text of the client's address, while Chronik
//! compares addresses.
//!
//! *Invariants*: a copy never allows more than its original, and never denies less.

use std::net::IpAddr;

use auth::acl::Acl;

use super::is_denial;

pub(super) fn copy(acl: Acl) -> Acl {
    let host = match (is_denial(&acl), acl.host.split_once('%')) {
        // Java adds the interface to a link-local address.
        (true, Some((address, _))) => address.to_owned(),
        // It cannot be dropped, because it closes its resource under `allow.everyone.if.no.acl.found`.
        (false, _) if spelling_in_java(&acl.host).is_some() => format!("void({})", acl.host),
        _ => return acl,
    };
    Acl { host, ..acl }
}

pub(super) fn is_void(copy: &Acl) -> bool {
    copy.host.starts_with("void(")
}

/// For an ACL that matches no client in Kafka. `is_here`: Chronik has it unchanged.
pub(super) fn remark(acl: &Acl, is_here: bool) -> Option<String> {
    let here = if is_here || is_denial(acl) { "but it takes effect here" } else { "and it has no effect here either" };
    Some(format!(
        "ACL ({acl}) matches no client in Kafka, which spells that address {}, {here}",
        spelling_in_java(&acl.host)?
    ))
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
            [Allow, Deny].map(|it| copy(Acl { host: host.to_owned(), ..rule(it, Pattern::Literal, "t") }).host)
        };
        for host in ["*", "10.0.0.1", "0:0:0:0:0:0:0:1", "2001:db8:0:0:0:0:0:a", "localhost"] {
            assert_eq!(copied(host), [host, host]);
        }
        for host in ["::1", "::ffff:10.0.0.1", "0:0:0:0:0:ffff:a00:1", "2001:DB8:0:0:0:0:0:A", "fe80:0:0:0:0:0:0:1"] {
            assert_eq!(copied(host), [&format!("void({host})"), host]);
        }
        assert_eq!(copied("fe80:0:0:0:0:0:0:1%2"), ["fe80:0:0:0:0:0:0:1%2", "fe80:0:0:0:0:0:0:1"]);
    }
}
