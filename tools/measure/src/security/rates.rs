//! The produce rate with ACLs, and in plain text beside an earlier build.

use std::path::Path;

use anyhow::{Result, ensure};
use harness::requests::text;
use harness::secrets::{AUTHORIZER, USER};
use harness::wire::{Wire, error_name};
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use project::workspace;
use serde_json::Value;

use super::{Rig, Side, start};
use crate::chronik_bench::{self, Figures};
use crate::ratio::Turn;

/// One record in each request, where the cost of a request shows most.
const UNBATCHED: &str = "--topic load-0 --delete-topic --client raw --connections 4 --in-flight 256";
const BATCHED: &str = "--topic load-0 --delete-topic --linger-ms 5 --concurrency 100000";
const ACLS: usize = 10_000;
const ACLS_PER_REQUEST: usize = 500;

// The codes of Kafka's protocol.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const ALLOW: i8 = 3;

pub(super) fn acls(rig: &Rig) -> Result<Value> {
    let with_acls = [AUTHORIZER, "super.users=User:ANONYMOUS"];
    let sides = [rig.start(0, "SASL_PLAINTEXT", &[])?, rig.start(1, "SASL_PLAINTEXT", &with_acls)?];
    ensure!(sides[1].load(&rig.timed(UNBATCHED)).is_err(), "the producer is allowed without an ACL");
    create_acls(&sides[1])?;
    rig.compare(["10,000 ACLs over no authorizer"], |side| Ok([rate(&sides[side].load(&rig.timed(UNBATCHED))?)?]))
}

/// One ACL allows the load. The others are for 100 other users, on names and prefixes like the topic's, and on itself.
fn create_acls(side: &Side) -> Result<()> {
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
    let mut wire = Wire::greet(&side.cluster.bootstrap(), "xtask")?;
    for some in acls.chunks(ACLS_PER_REQUEST) {
        for result in wire.call(&CreateAclsRequest::default().with_creations(some.to_vec()), i16::MAX)?.results {
            ensure!(result.error_code == 0, "cannot create an ACL: {}", error_name(result.error_code));
        }
    }
    Ok(())
}

pub(super) fn plain_text(rig: &Rig, before: &Path) -> Result<Value> {
    let sides = [start(before, 0, &[])?, start(&workspace::server(), 1, &[])?];
    let turn = |side: usize, load| rate(&chronik_bench::run(&sides[side].bootstrap(), &rig.timed(load))?);
    let titles = ["plain text, single records: this build over before", "plain text, batches: this build over before"];
    rig.compare(titles, |side| Ok([turn(side, UNBATCHED)?, turn(side, BATCHED)?]))
}

fn rate(figures: &Figures) -> Result<Turn> {
    Ok(Turn { msgs_per_s: Some(figures.number("msgs_per_s")?), ..Turn::default() })
}
