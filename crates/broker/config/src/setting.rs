//! A setting, and the macro that generates a typed struct and its table from one list, so that they always match.
//!
//! *Which core*: any. *Invariants*: each field of such a struct has a row in the table, each row has a field, and each
//! default is valid for its kind.
//! *Not here*: where values come from, and which one wins (`config`).

use super::value::{Kind, Value};

/// A row in a table of settings.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The name in the file. Flags and variables are derived from it.
    pub name: &'static str,
    /// The flag that turns the setting off, if it is a boolean.
    pub off: &'static str,
    pub kind: Kind,
    /// The default, as text; `None`: not set.
    pub default: Option<&'static str>,
    pub doc: &'static str,
}

impl Setting {
    /// The environment variable for this setting: `CHRONIK_` and the name in capitals.
    pub fn variable(&self) -> String {
        variable_of(self.name)
    }
}

/// See [`Setting::variable`].
pub(crate) fn variable_of(name: &str) -> String {
    format!("CHRONIK_{}", name.replace(['.', '-'], "_").to_uppercase())
}

/// The type of a field in a settings struct. The range of each setting's `Kind` ensures that its values fit this type.
pub(crate) trait Field: Sized {
    /// Converts a setting's value; `None`: not set.
    fn of(value: Option<Value>) -> Self;
}

macro_rules! whole_number_fields {
    ($($type:ty),+) => { $(
        impl Field for $type {
            fn of(value: Option<Value>) -> Self {
                match value {
                    Some(Value::Int(number)) => number.try_into().expect("the kind bounds the number to its field"),
                    other => mismatch(&other),
                }
            }
        }
    )+ };
}

whole_number_fields!(i16, i32, i64, u16, u64, usize);

impl Field for bool {
    fn of(value: Option<Value>) -> Self {
        match value {
            Some(Value::Bool(value)) => value,
            other => mismatch(&other),
        }
    }
}

impl Field for f64 {
    fn of(value: Option<Value>) -> Self {
        match value {
            Some(Value::Double(value)) => value,
            other => mismatch(&other),
        }
    }
}

impl Field for String {
    fn of(value: Option<Value>) -> Self {
        match value {
            Some(Value::Text(text)) => text,
            other => mismatch(&other),
        }
    }
}

impl Field for Vec<String> {
    fn of(value: Option<Value>) -> Self {
        match value {
            Some(Value::List(words)) => words,
            other => mismatch(&other),
        }
    }
}

impl Field for auth::settings::Secret {
    fn of(value: Option<Value>) -> Self {
        match value {
            Some(Value::Secret(secret)) => secret,
            other => mismatch(&other),
        }
    }
}

impl<T: Field> Field for Option<T> {
    fn of(value: Option<Value>) -> Self {
        value.map(|value| T::of(Some(value)))
    }
}

fn mismatch(value: &Option<Value>) -> ! {
    unreachable!("a field whose type is not its kind's: {value:?}")
}

/// Generates a struct of settings, its table `TABLE`, its defaults, and `assign`.
macro_rules! settings {
    (
        $(#[$meta:meta])*
        pub struct $Struct:ident {
            $( $(#[doc = $doc:literal])+ $field:ident: $type:ty = $name:literal, $kind:expr, $default:expr; )+
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $Struct {
            $( $(#[doc = $doc])+ pub $field: $type, )+
        }

        impl $Struct {
            /// Every setting, in the order of the documentation.
            pub const TABLE: &'static [$crate::setting::Setting] = &[
                $( $crate::setting::Setting {
                    name: $name,
                    off: concat!("no-", $name),
                    kind: $kind,
                    default: $default,
                    doc: concat!($($doc),+),
                }, )+
            ];

            /// Sets the field of the named setting. The value must be of the setting's kind.
            pub(super) fn assign(&mut self, name: &str, value: $crate::value::Value) {
                match name {
                    $( $name => self.$field = $crate::setting::Field::of(Some(value)), )+
                    _ => unreachable!("{name} is not in the table"),
                }
            }
        }

        impl Default for $Struct {
            fn default() -> Self {
                let default = |name: &str, kind: &$crate::value::Kind, text: Option<&str>| {
                    text.map(|text| kind.parse(name, text).expect("a default is of its kind"))
                };
                $Struct {
                    $( $field: $crate::setting::Field::of(default($name, &$kind, $default)), )+
                }
            }
        }
    };
}

pub(super) use settings;
