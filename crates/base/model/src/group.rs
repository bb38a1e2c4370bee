//! What monitoring shows of a consumer group.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum GroupState {
    /// The group has no members, but may have committed offsets.
    #[default]
    Empty,
    PreparingRebalance,
    /// All members have joined, and wait for the leader's assignment.
    CompletingRebalance,
    /// The targets of a KIP-848 group are older than its members or topics.
    Assigning,
    /// Members of a KIP-848 group have not reached their targets yet.
    Reconciling,
    /// Each member has an assignment.
    Stable,
}

impl GroupState {
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::Stable => "Stable",
        }
    }
}
