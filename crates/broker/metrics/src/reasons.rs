//! Why the broker closes or refuses a client's connection, and a counter for each reason.
//!
//! *Why* reasons with a count of zero are exported too: Prometheus sees no increase in the first value of a series.

use super::instrument::{Counter, Instrument, Reading, Type};

/// Generates an enum, and an instrument that counts its variants under the label `reason`.
macro_rules! reasons {
    ($Reason:ident in $Counters:ident { $($variant:ident = $label:literal,)+ }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $Reason {
            $($variant,)+
        }

        #[derive(Debug, Default)]
        pub struct $Counters([Counter; [$($label),+].len()]);

        impl $Counters {
            pub fn of(&self, reason: $Reason) -> &Counter {
                &self.0[reason as usize]
            }
        }

        impl Instrument for $Counters {
            const TYPE: Type = Type::Counter;
            fn read(&self) -> Reading {
                let labels = [$($label),+].map(|label| format!("reason=\"{label}\""));
                let counts = self.0.iter().map(|counter| counter.get().cast_signed());
                Reading::Labelled(labels.into_iter().zip(counts).collect())
            }
        }
    };
}

// docs/reference/limits.md explains these labels.
reasons! {
    CloseReason in ByCloseReason {
        Idle = "idle",
        InvalidRequest = "invalid_request",
        RequestTooLarge = "request_too_large",
        RequestTooSlow = "request_too_slow",
        HoldsMemory = "holds_memory",
        BatchRefused = "batch_refused",
        LoginFailed = "login_failed",
        LoginExpired = "login_expired",
        LoginTooSlow = "login_too_slow",
        LoginDisplaced = "login_displaced",
        TooManyLogins = "too_many_logins",
        Redirected = "redirected",
        Stopping = "stopping",
        InternalError = "internal_error",
    }
}

reasons! {
    RefusalReason in ByRefusalReason {
        BrokerLimit = "broker_limit",
        ListenerLimit = "listener_limit",
        AddressLimit = "address_limit",
        OpenFiles = "open_files",
        Memory = "memory",
        ShardsBlocked = "shards_blocked",
    }
}
