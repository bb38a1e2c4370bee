//! The flaws that a readable key store or trust store can have, such as an expired certificate, and which of them keep
//! a broker from starting.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    pub kind: FlawKind,
    /// The cause, a semicolon, and the remedy.
    pub why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlawKind {
    /// The trust stores for peers and for clients have a CA in common.
    SharedCa,
    /// The certificate has expired, or is not valid yet.
    Dates,
    /// The certificate for peers lacks the broker's host.
    Host,
    /// The peers' trust store refuses the certificate for peers.
    Untrusted,
    /// A listener for clients admits the certificate for peers.
    AlsoClient,
    /// It may be meant so.
    Doubt,
}

impl FlawKind {
    pub(crate) fn because(self, why: impl ToString) -> Flaw {
        Flaw { kind: self, why: why.to_string() }
    }

    /// With any other flaw the broker starts: its other listeners work, and it loads mended files by itself.
    pub fn prevents_start(self) -> bool {
        self == FlawKind::SharedCa
    }

    /// A reload must not make things worse. A flaw that the stores in use have too must not hold up their renewal.
    pub fn prevents_reload(self, in_use: &[Flaw]) -> bool {
        match self {
            FlawKind::SharedCa | FlawKind::Dates => true,
            FlawKind::Host | FlawKind::Untrusted | FlawKind::AlsoClient => in_use.iter().all(|flaw| flaw.kind != self),
            FlawKind::Doubt => false,
        }
    }
}
