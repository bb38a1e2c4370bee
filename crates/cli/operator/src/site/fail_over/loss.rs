//! Says what a failover would lose.
//!
//! *Why* no number of records: only the lost leaders knew how far they were ahead. A number from the surviving site would
//! miss all that was written while the link was down.

use units::count;

use crate::survey::{Partition, Survey};
use crate::table::ids;

/// The site `to` would take over the `orphans`. The `stranded` partitions would stay without a leader.
pub(super) fn describe(survey: &Survey, to: &str, orphans: &[&Partition], stranded: &[&Partition]) -> Vec<String> {
    let survivors =
        |it: &Partition| Vec::from_iter(it.replicas.iter().copied().filter(|id| survey.site(*id) == Some(to)));
    let mut lines = Vec::new();
    for it in stranded {
        let why = if survivors(it).is_empty() { format!(": {to} has none of its records") } else { String::new() };
        lines.push(format!("{} would stay without a leader{why}", it.name()));
    }
    for it in orphans {
        let (down, live): (Vec<i32>, Vec<i32>) = survivors(it).iter().partition(|broker| it.offline.contains(broker));
        if live.iter().all(|broker| it.adding.contains(broker)) {
            lines.push(format!("{} may lose most of its records: {to} was still copying it", it.name()));
        }
        if !down.is_empty() {
            lines.push(format!("{} also loses the records that only broker(s) {} have", it.name(), ids(&down)));
        }
    }
    if !orphans.is_empty() {
        lines.push(format!(
            "{to} had no in-sync replica of {}, and cannot know how many records it lacks. \
             The last value of chronik_failover_loss_records on the lost brokers says that.",
            count(orphans.len(), "partition")
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::Broker;

    #[test]
    fn no_loss_is_left_unsaid() {
        let broker = |id, rack: &str| Broker { id, address: String::new(), rack: Some(rack.to_owned()), fenced: false };
        let brokers = vec![broker(1, "east/r1"), broker(2, "west/r1"), broker(3, "west/r2")];
        let survey = Survey { cluster_id: String::new(), controller: Some(2), brokers, partitions: Vec::new() };
        let partition = |topic: &str, replicas: &[i32], adding: &[i32]| Partition {
            topic: topic.to_owned(),
            replicas: replicas.to_vec(),
            adding: adding.to_vec(),
            ..Partition::default()
        };
        let orphans = [&partition("copying", &[1, 2], &[2]), &partition("copied", &[1, 2, 3], &[3])];
        let stranded = [&partition("east-only", &[1], &[]), &partition("down", &[1, 2], &[])];
        let lines = describe(&survey, "west", &orphans, &stranded);
        let [east_only, down, copying, all] = &lines[..] else { panic!("{lines:?}") };
        assert_eq!(east_only, "east-only-0 would stay without a leader: west has none of its records");
        assert_eq!(down, "down-0 would stay without a leader");
        assert_eq!(copying, "copying-0 may lose most of its records: west was still copying it");
        assert!(all.starts_with("west had no in-sync replica of 2 partitions, and cannot know"), "{all}");
        assert!(describe(&survey, "west", &[], &[]).is_empty());

        let forced = Partition { offline: vec![1, 2], ..partition("forced", &[1, 2, 3], &[3]) };
        let lines = describe(&survey, "west", &[&forced], &[]);
        assert!(lines[0].ends_with("west was still copying it") && lines[1].ends_with("only broker(s) 2 have"));
    }
}
