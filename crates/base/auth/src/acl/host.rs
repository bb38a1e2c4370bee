//! The clients that an ACL's host stands for.
//!
//! *Invariants*: a subnet has the same clients as in Kafka (KIP-1276). A client with a mapped address, such as
//! `::ffff:10.0.0.1`, is an IPv4 client, so no IPv6 subnet contains it.

use std::net::IpAddr;

use super::WILDCARD;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    Every,
    Address(IpAddr),
    /// The addresses whose first `bits` are those of `base`.
    Subnet {
        base: IpAddr,
        bits: u32,
    },
    /// No client. See [`super::Acl::voided`].
    Void,
}

impl Host {
    /// `None` also for a subnet that programs read in different ways, such as `010.0.0.0/8`.
    pub fn parse(text: &str) -> Option<Host> {
        if text == WILDCARD {
            return Some(Host::Every);
        } else if text.starts_with("void(") && text.ends_with(')') {
            return Some(Host::Void);
        }
        let Some((base, digits)) = text.split_once('/') else {
            return Some(Host::Address(text.parse::<IpAddr>().ok()?.to_canonical()));
        };
        let (base, bits): (IpAddr, u32) = (base.parse().ok()?, digits.parse().ok()?);
        let is_plain = base == base.to_canonical() && (digits == "0" || !digits.starts_with(['0', '+']));
        (is_plain && Some(bits) <= common_bits(base, base)).then_some(Host::Subnet { base, bits })
    }

    pub fn contains(self, client: IpAddr) -> bool {
        match self {
            Host::Every => true,
            Host::Address(address) => address == client.to_canonical(),
            Host::Subnet { base, bits } => common_bits(base, client.to_canonical()) >= Some(bits),
            Host::Void => false,
        }
    }

    pub fn overlaps(self, other: Host) -> bool {
        let holds_part = |one: Host, other| match other {
            Host::Address(address) | Host::Subnet { base: address, .. } => one.contains(address),
            Host::Every => one != Host::Void,
            Host::Void => false,
        };
        holds_part(self, other) || holds_part(other, self)
    }
}

/// The length of the common prefix; `None` for addresses of different families.
fn common_bits(one: IpAddr, other: IpAddr) -> Option<u32> {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => Some((one.to_bits() ^ other.to_bits()).leading_zeros()),
        (IpAddr::V6(one), IpAddr::V6(other)) => Some((one.to_bits() ^ other.to_bits()).leading_zeros()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_has_its_first_and_last_address_and_none_of_the_other_family() {
        for (subnet, inside, outside) in [
            ("10.0.0.64/26", "10.0.0.64 10.0.0.127 ::ffff:10.0.0.70", "10.0.0.63 10.0.0.128 ::10.0.0.70"),
            ("10.0.0.77/24", "10.0.0.0 10.0.0.255", "10.0.1.0"),
            ("10.0.0.5/32", "10.0.0.5", "10.0.0.4"),
            ("0.0.0.0/0", "10.0.0.1 200.1.1.1", "::1"),
            ("::/0", "::1 fe80::1", "10.0.0.1 ::ffff:10.0.0.1"),
            ("2001:DB8::5/32", "2001:db8:: 2001:db8:ffff::1", "2001:db9::"),
            ("::1/128", "::1", "::"),
        ] {
            let contains = |client: &str| Host::parse(subnet).unwrap().contains(client.parse().unwrap());
            assert!(inside.split(' ').all(contains) && !outside.split(' ').any(contains), "{subnet}");
        }
    }

    #[test]
    fn a_doubtful_text_is_no_host() {
        let subnets = "10.0.0.0/33 ::/129 10.0.0.0/ 10/8 010.0.0.0/8 10.0.0.0/+8 10.0.0.0/024 ::ffff:10.0.0.0/120";
        for text in subnets.split(' ').chain(["", "localhost", "10.0.*", "fe80::1%2", "fe80::%2/10"]) {
            assert_eq!(Host::parse(text), None, "{text}");
        }
    }

    #[test]
    fn hosts_overlap_if_a_client_is_in_both() {
        let overlap = |other| Host::parse("10.1.0.0/16").unwrap().overlaps(Host::parse(other).unwrap());
        assert_eq!(["*", "10.0.0.0/8", "10.1.2.0/24", "10.1.2.3"].map(overlap), [true; 4]);
        assert_eq!(["void(*)", "10.2.0.0/16", "::/0", "10.2.2.3"].map(overlap), [false; 4]);
    }
}
