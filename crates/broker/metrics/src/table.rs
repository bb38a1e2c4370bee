//! The macro that generates a struct of instruments and its table from one list, so that documented and rendered
//! metrics are the same.
//!
//! *Which core*: any.

use super::instrument::{Reading, Type};

/// A row of a table: one series, or one for each set of labels.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// The name. Labels with fixed values follow in braces.
    pub name: &'static str,
    pub kind: Type,
    pub help: &'static str,
}

impl Metric {
    /// The name without labels.
    pub fn family(&self) -> &'static str {
        self.name.split('{').next().unwrap_or(self.name)
    }

    /// The labels with fixed values, without braces.
    pub fn labels(&self) -> &'static str {
        self.name.split_once('{').map_or("", |(_, rest)| rest.trim_end_matches('}'))
    }
}

pub trait MetricSet {
    /// Every instrument, in the order of the struct's fields.
    const TABLE: &'static [Metric];
    /// The present value of each instrument, in the order of the table.
    fn read(&self) -> Vec<Reading>;
}

/// Generates a struct of instruments, with [`MetricSet`] and `Default`. Fields after `also` are not in the table.
macro_rules! metric_set {
    (
        $(#[$meta:meta])*
        pub struct $Struct:ident {
            $( $(#[doc = $doc:literal])+ $field:ident: $type:ty = $name:literal; )+
        }
        $( also { $( $(#[doc = $also_doc:literal])+ $also:ident: $also_type:ty; )+ } )?
    ) => {
        $(#[$meta])*
        #[derive(Default)]
        pub struct $Struct {
            $( $(#[doc = $doc])+ pub $field: $type, )+
            $( $( $(#[doc = $also_doc])+ pub $also: $also_type, )+ )?
        }

        impl $crate::table::MetricSet for $Struct {
            const TABLE: &'static [$crate::table::Metric] = &[
                $( $crate::table::Metric {
                    name: $name,
                    kind: <$type as $crate::instrument::Instrument>::TYPE,
                    help: concat!($($doc),+),
                }, )+
            ];

            fn read(&self) -> Vec<$crate::instrument::Reading> {
                vec![ $( $crate::instrument::Instrument::read(&self.$field), )+ ]
            }
        }
    };
}

pub(super) use metric_set;
