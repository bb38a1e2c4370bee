//! Lets a command treat the start offsets of a share group like the commits of a consumer group.

use kafka_client::cluster::{Cluster, Each};
use kafka_client::group::{Member, SHARE_PROTOCOL_TYPE};

use super::commits::{self, Commit};
use super::description::membership;
use super::share;
use crate::Result;
use crate::position::Isolation;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Consumer,
    Share,
}

impl Kind {
    pub(crate) fn with_protocol(protocol: &str) -> Kind {
        if protocol == SHARE_PROTOCOL_TYPE { Kind::Share } else { Kind::Consumer }
    }

    /// `None`: there is no such group.
    pub(crate) fn of(cluster: &mut Cluster, group: &str) -> Result<Option<Kind>> {
        Ok(membership(cluster, group)?.map(|it| it.kind()))
    }

    /// A share group has the offset -1 where its start is undecided.
    pub(crate) fn read_whole(self, cluster: &mut Cluster, group: &str, isolation: Isolation) -> Result<Each<Commit>> {
        match self {
            Kind::Consumer => commits::read_whole(cluster, group, isolation),
            Kind::Share => {
                Ok(share::read(cluster, group)?.into_iter().map(|(it, start)| (it, Commit::at(start.offset))).collect())
            }
        }
    }

    pub(crate) fn read(self, cluster: &mut Cluster, group: &str, isolation: Isolation) -> Result<Each<i64>> {
        Ok(commits::offsets(&self.read_whole(cluster, group, isolation)?))
    }

    /// `false`: the group has members.
    pub(crate) fn write(self, cluster: &mut Cluster, group: &str, new: &Each<Commit>) -> Result<bool> {
        match self {
            Kind::Consumer => commits::write_whole(cluster, &Member::new(group), new),
            Kind::Share => share::write(cluster, group, &commits::offsets(new)),
        }
    }
}
