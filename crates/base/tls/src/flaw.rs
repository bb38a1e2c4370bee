//! The flaws that a readable key store or trust store can have, such as an expired certificate, and which of them keep
//! a broker from starting.
//!
//! | Fault | Start | Reload | `check` |
//! |---|---|---|---|
//! | A file is unusable, or the trust stores for clients and peers share a CA. | refused | refused | failure |
//! | The certificate has expired or is not valid yet, or its issuer has expired. | logs an error | refused | failure |
//! | The peer certificate lacks the advertised host, is refused by the peer trust store, or is also trusted by a client listener. | logs an error | refused, unless the files in use have the same fault | failure |
//! | A listener's certificate lacks its advertised host. | warns | warns | warning |
//! | A certificate above the issuer, such as an old cross-certificate, has expired. | warns | warns | warning |
//! | A trusted certificate has an unsupported key, or does not say whether it is a CA. | warns | warns | warning |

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
