//! Transcripts of the rules of trust. Inputs:
//!
//! ```text
//! > open                                          the log is opened, as after a restart
//! > lead 3                                        the replica begins to lead in this leader epoch
//! > follow isr|elr|out led|leaderless             the metadata changes
//! > elections unclean=4 latest=3 internal other_site      what a follower with this newest leader epoch may assume
//! ```

use model::LeaderEpoch;

use super::{Input, ReplicaInput};
use crate::trust::{Elections, Membership, Proof};

impl super::Stage for Proof {
    fn perform(&mut self, input: &Input) -> String {
        let has = |word: &str| input.words.contains(&word);
        let epoch = |name| input.value(name).map(|epoch| LeaderEpoch(epoch as i32));
        match input.verb {
            "open" => *self = Proof::default(),
            "lead" => self.on_leading(input.number(0) == 0),
            "follow" => self.on_following(Membership {
                in_sync: has("isr"),
                is_eligible_leader: has("elr"),
                has_leader: has("led"),
            }),
            "elections" => {
                let (is_internal, is_led_in_other_site) = (has("internal"), has("other_site"));
                let elections =
                    Elections { unclean_epoch: epoch("unclean").unwrap(), is_internal, is_led_in_other_site };
                return match elections.clean_since(epoch("latest")) {
                    Some(since) => format!("= clean since {}\n", since.0),
                    None => "= never objects\n".to_owned(),
                };
            }
            verb => panic!("what is {verb}?"),
        }
        (if self.holds() { "= proven\n" } else { "= on probation if it leads\n" }).to_owned()
    }
}
