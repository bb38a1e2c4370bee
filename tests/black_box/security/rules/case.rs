//! One form of a request, and the ACLs that it needs.

use std::ops::RangeInclusive;

use api::Api;

use super::scene::{Call, Setup};
use crate::support::access::{Kind, Operation};

/// In place of an error code: the response leaves the resource out.
pub(super) const LEFT_OUT: i16 = i16::MIN;

/// An operation on the scene's resource of that kind.
pub(super) type Grant = (Operation, Kind);

/// Sends the request, and returns its error code. `None`: the connection was closed.
pub(super) type Ask = fn(&mut Call) -> Option<i16>;

pub(super) struct Case {
    pub name: &'static str,
    pub ask: Ask,
    /// In the order in which the broker checks them.
    pub needs: Vec<Need>,
    pub setup: Setup,
    /// The error code of a request that is allowed.
    pub success: i16,
    /// Whether such a request changes the scene's state.
    pub changes: bool,
    /// Whether the request is served before a login.
    pub is_login: bool,
    versions: RangeInclusive<i16>,
}

pub(super) struct Need {
    pub any_of: Vec<Grant>,
    pub error: i16,
}

impl Case {
    pub(super) fn new(name: &'static str, ask: Ask) -> Self {
        let (needs, setup, versions) = (Vec::new(), Setup::Usual, 0..=i16::MAX);
        Self { name, ask, needs, setup, success: 0, changes: false, is_login: false, versions }
    }

    pub(super) fn needs(mut self, any_of: &[Grant], error: i16) -> Self {
        self.needs.push(Need { any_of: any_of.to_vec(), error });
        self
    }

    pub(super) fn setup(self, setup: Setup) -> Self {
        Self { setup, ..self }
    }

    pub(super) fn success(self, success: i16) -> Self {
        Self { success, ..self }
    }

    pub(super) fn changes(self) -> Self {
        Self { changes: true, ..self }
    }

    pub(super) fn login(self) -> Self {
        Self { is_login: true, ..self }
    }

    pub(super) fn only(self, versions: RangeInclusive<i16>) -> Self {
        Self { versions, ..self }
    }

    pub(super) fn since(self, version: i16) -> Self {
        self.only(version..=i16::MAX)
    }

    pub(super) fn versions(&self, api: &Api) -> RangeInclusive<i16> {
        api.min.max(*self.versions.start())..=api.max.min(*self.versions.end())
    }

    /// Each smallest set of grants that meets all needs.
    pub(super) fn sufficient(&self) -> Vec<Vec<Grant>> {
        self.needs.iter().fold(vec![Vec::new()], |sets, need| {
            sets.iter().flat_map(|set| need.any_of.iter().map(move |grant| [&set[..], &[*grant]].concat())).collect()
        })
    }
}

impl Need {
    /// Every grant that does not meet this need.
    pub(super) fn all_others(&self) -> Vec<Grant> {
        use Operation::*;
        let operations = [
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ];
        let kinds = [Kind::Topic, Kind::Group, Kind::Cluster, Kind::TransactionalId];
        let implied = |operation| match operation {
            Read | Write | Delete | Alter => Describe,
            AlterConfigs => DescribeConfigs,
            other => other,
        };
        let meets = |(operation, kind): Grant| {
            self.any_of.contains(&(operation, kind)) || self.any_of.contains(&(implied(operation), kind))
        };
        kinds
            .iter()
            .flat_map(|kind| operations.map(|operation| (operation, *kind)))
            .filter(|grant| !meets(*grant))
            .collect()
    }
}
