//! The metadata core's end of the link to the admin thread: it passes on images, and the status page's questions to and
//! from other brokers.
//!
//! *Which core*: metadata. *Invariants*: this core neither reads nor writes an answer.

use std::rc::Rc;
use std::sync::Arc;

use cluster::node::Node;
use cluster::quorum::{Control, Unanswered};
use mesh::admin_link::{Link, ToPeer};
use metadata::request::DescribeBroker;
use runtime::Rt;

pub(super) fn serve(rt: &Rt, link: &Arc<Link>, node: &Rc<Node>, control: &Rc<Control>) {
    rt.spawn(pass_images(link.clone(), node.clone()));
    rt.spawn(pass_questions(rt.clone(), link.clone(), control.clone()));
    let link = link.clone();
    _ = control.questions.describe.set(Box::new(move |question| {
        let link = link.clone();
        Box::pin(async move { link.from_peers.ask(question).await })
    }));
}

async fn pass_images(link: Arc<Link>, node: Rc<Node>) {
    let subscription = node.subscribe();
    while let Some(publication) = subscription.next().await {
        let version = publication.image.version();
        link.images.put(publication.image);
        subscription.acknowledge(version);
    }
}

async fn pass_questions(rt: Rt, link: Arc<Link>, control: Rc<Control>) {
    loop {
        let (ToPeer { broker, question }, reply) = link.to_peers.next().await;
        let control = control.clone();
        rt.spawn(async move {
            let answer = control.ask_broker(broker, DescribeBroker { question }).await;
            reply(answer.and_then(|answer| answer.ok_or(Unanswered::Silent)));
        });
    }
}
