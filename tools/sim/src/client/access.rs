//! An operator that creates and deletes users and their ACLs, and guests that log in as those users and fetch.
//!
//! *Invariants*: a user has one credential, and one ACL that lets it read the plain topic.
//! *Not here*: what the brokers must answer (`check::access`).

pub(crate) mod requests;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::Result;

use super::Client;
use crate::check::Checker;
use crate::check::access::{Grant, Probe, Progress};
use crate::process::SASL_PORT;
use crate::status::Phase;

/// Each user gets its credential and then its ACL, and loses them in the other order.
const STEPS: [(Kind, Change); 4] = [
    (Kind::Credential, Change::Create),
    (Kind::Acl, Change::Create),
    (Kind::Acl, Change::Revoke),
    (Kind::Credential, Change::Revoke),
];
/// The number of users that the operator and the guests work with at a time: the newest ones.
const ACTIVE_USERS: usize = 6;
/// The fetches of a visit, and the longest pause between them in ms.
const SHORT_VISIT: (usize, u64) = (4, 300);
/// Enough for the connection to move to the partition's shard.
const LONG_VISIT: (usize, u64) = (60, 100);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Credential,
    Acl,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Create,
    Revoke,
}

/// What the operator and the guests share.
pub(super) struct Ledger {
    /// The address of each broker, and when its newest process started.
    brokers: Vec<(SocketAddr, Rc<Cell<u64>>)>,
    /// The grants of each user, by [`Kind`].
    users: RefCell<Vec<[Grant; 2]>>,
}

impl Ledger {
    pub(super) fn new(addresses: &[SocketAddr], started_ns: &[Rc<Cell<u64>>]) -> Rc<Ledger> {
        let brokers = addresses.iter().copied().zip(started_ns.iter().cloned()).collect();
        Rc::new(Ledger { brokers, users: RefCell::new(vec![Default::default()]) })
    }

    fn any_broker(&self, client: &Client) -> usize {
        client.random(self.brokers.len() as u64) as usize
    }

    fn any_active_user(&self, client: &Client) -> usize {
        let count = self.users.borrow().len();
        count - 1 - client.random(count.min(ACTIVE_USERS) as u64) as usize
    }

    fn grant(&self, user: usize, kind: Kind) -> Grant {
        self.users.borrow()[user][kind as usize]
    }

    fn note(&self, user: usize, (kind, change): (Kind, Change), progress: Progress) {
        let grant = &mut self.users.borrow_mut()[user][kind as usize];
        *if change == Change::Create { &mut grant.creation } else { &mut grant.revocation } = progress;
    }

    /// `None` if the user has taken all steps, or if a creation got no answer.
    fn next_step(&self, user: usize) -> Option<(Kind, Change)> {
        let progress = |(kind, change): (Kind, Change)| match change {
            Change::Create => self.grant(user, kind).creation,
            Change::Revoke => self.grant(user, kind).revocation,
        };
        let step = STEPS.into_iter().find(|step| !matches!(progress(*step), Progress::Acknowledged { .. }))?;
        (step.1 == Change::Revoke || progress(step) == Progress::NotAsked).then_some(step)
    }
}

fn name_of(user: usize) -> String {
    format!("user-{user}")
}

/// Takes random users a step further, until the faults stop.
pub(super) async fn administer(client: Client, ledger: Rc<Ledger>) {
    while client.status.phase() == Phase::Faults {
        let user = ledger.any_active_user(&client);
        // A broker takes a snapshot when a credential is deleted.
        let is_allowed = |step: &_| client.mix.has_snapshots() || !matches!(step, (Kind::Credential, Change::Revoke));
        match ledger.next_step(user).filter(is_allowed) {
            None => ledger.users.borrow_mut().push(Default::default()),
            Some(step) => {
                if let Err(error) = take_step(&client, &ledger, user, step).await {
                    client.back_off(&error).await;
                }
            }
        }
        client.pause(400).await;
    }
}

async fn take_step(client: &Client, ledger: &Ledger, user: usize, step: (Kind, Change)) -> Result<()> {
    let (broker, name, topic) = (ledger.any_broker(client), name_of(user), client.topic.mix.name);
    let wire = &mut client.connect_to(ledger.brokers[broker].0).await?;
    // A broker that has yet to start accepts nothing, and a creation is asked only once.
    super::rpc::metadata(wire, topic).await?;
    ledger.note(user, step, Progress::Asked);
    match step {
        (Kind::Credential, Change::Create) => requests::create_user(wire, &name).await?,
        (Kind::Credential, Change::Revoke) => requests::delete_user(wire, &name).await?,
        (Kind::Acl, Change::Create) => requests::create_acl(wire, &name, topic, user % 3).await?,
        (Kind::Acl, Change::Revoke) => requests::delete_acls(wire, &name).await?,
    }
    ledger.note(user, step, Progress::Acknowledged { broker, at_ns: client.rt.now().0 });
    client.log(format_args!("{step:?} for {name} on broker {}", broker + 1));
    Ok(())
}

/// Visits random brokers as random users, until the faults stop.
pub(super) async fn visit_often(client: Client, ledger: Rc<Ledger>) {
    while client.status.phase() == Phase::Faults {
        let (broker, user) = (ledger.any_broker(&client), ledger.any_active_user(&client));
        if let Err(error) = visit(&client, &ledger, (broker, user), None).await {
            client.back_off(&error).await;
        }
        client.pause(300).await;
    }
}

/// Visits every broker as every user at the end. The cluster has been idle, so each broker must know every change.
pub(super) async fn visit_last(client: Client, ledger: Rc<Ledger>) {
    while client.status.phase() != Phase::LastRead {
        client.pause(500).await;
    }
    let (settled_ns, users) = (client.rt.now().0, ledger.users.borrow().len());
    for visited in (0..ledger.brokers.len()).flat_map(|broker| (0..users).map(move |user| (broker, user))) {
        while let Err(error) = visit(&client, &ledger, visited, Some(settled_ns)).await {
            client.back_off(&error).await;
        }
    }
}

/// Logs in and fetches. Before the cluster has settled, the connection stays for a while, so that changes reach it.
async fn visit(
    client: &Client,
    ledger: &Ledger,
    (broker, user): (usize, usize),
    settled_ns: Option<u64>,
) -> Result<()> {
    let (address, started_ns) = &ledger.brokers[broker];
    let (name, started_ns) = (name_of(user), settled_ns.unwrap_or(started_ns.get()));
    let probe = || Probe { broker, started_ns, sent_ns: client.rt.now().0 };
    let check = |kind, probe, is_allowed| {
        let subject = format!("{kind:?} of {name} on broker {}", broker + 1);
        client.log(format_args!("{subject}: {}", if is_allowed { "allowed" } else { "refused" }));
        client.status.note(Checker::Access.of(&subject, ledger.grant(user, kind).check(probe, is_allowed)));
    };
    let wire = &mut client.connect_to(SocketAddr::new(address.ip(), SASL_PORT)).await?;
    let (login, is_admitted) = (probe(), requests::log_in(wire, &name).await?);
    check(Kind::Credential, login, is_admitted);
    if !is_admitted {
        return Ok(());
    }
    let stays = matches!(ledger.next_step(user), Some((Kind::Acl, Change::Revoke))) && client.random(2) == 0;
    let (fetches, pause_ms_max) = if stays { LONG_VISIT } else { SHORT_VISIT };
    for _ in 0..fetches {
        check(Kind::Acl, probe(), requests::may_fetch(wire, client.topic.mix.name).await?);
        if settled_ns.is_some() {
            break;
        }
        client.pause(pause_ms_max).await;
    }
    Ok(())
}
