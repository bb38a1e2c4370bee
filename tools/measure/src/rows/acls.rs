//! Measures the produce rate of a broker with many ACLs, beside that of a broker without an authorizer.

use anyhow::{Result, ensure};
use harness::requests::text;
use harness::secrets::USER;
use harness::wire::{Wire, error_name};
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;

use crate::rig::{Brokers, Rig};
use crate::turns::{Side, Turns};

const ACLS: usize = 10_000;
const ACLS_PER_REQUEST: usize = 500;

// Kafka's codes for the resource type, the pattern types, the operation and the permission of an ACL.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const ALLOW: i8 = 3;

/// Measures the produce rate with one record in each request, where the cost of authorizing a request matters most.
pub(crate) fn rate(rig: &mut Rig) -> Result<Turns> {
    let load = "--topic load-0 --delete-topic --yes --client raw --connections 4 --in-flight 256 --warm-up 500ms";
    let load = format!("{load} --duration {}s", rig.row.seconds);
    let with_acls = rig.running.brokers_of(Side::Chronik)?;
    ensure!(with_acls.load(&load).is_err(), "the producer is allowed without an ACL");
    create_acls(with_acls)?;
    rig.compare(|brokers| Ok(brokers.load(&load)?.turn()))
}

/// Creates one ACL that allows the load, and many ACLs for 100 other users. The latter name the load's topic, or
/// similar names and prefixes.
fn create_acls(brokers: &Brokers) -> Result<()> {
    let acl = |user: &str, name: &str, pattern| {
        AclCreation::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(name))
            .with_resource_pattern_type(pattern)
            .with_principal(text(&format!("User:{user}")))
            .with_host(text("*"))
            .with_operation(ALL)
            .with_permission_type(ALLOW)
    };
    let other = |number: usize| {
        let name = format!("load-{}", if number < 100 { 0 } else { number });
        acl(&format!("other-{}", number % 100), &name, if number.is_multiple_of(2) { LITERAL } else { PREFIXED })
    };
    let acls: Vec<AclCreation> = (1..ACLS).map(other).chain([acl(USER, "load-", PREFIXED)]).collect();
    let mut wire = Wire::greet(&brokers.cluster.bootstrap(), "xtask")?;
    for some in acls.chunks(ACLS_PER_REQUEST) {
        for result in wire.call(&CreateAclsRequest::default().with_creations(some.to_vec()), i16::MAX)?.results {
            ensure!(result.error_code == 0, "cannot create an ACL: {}", error_name(result.error_code));
        }
    }
    Ok(())
}
