//! Makes values of a type by answering its `Deserialize` implementation, so that no variant or field is forgotten.

use std::cell::RefCell;
use std::iter::{once, repeat_n};

use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, VariantAccess, Visitor,
};

type Names = &'static [&'static str];

/// One value for each combination of variants, with their names.
pub(super) fn all<T: DeserializeOwned>() -> Vec<(Vec<&'static str>, T)> {
    let (mut samples, mut wanted) = (Vec::new(), Vec::new());
    loop {
        let chosen = RefCell::default();
        let value = T::deserialize(Sampler { wanted: &wanted, chosen: &chosen, field: "item" }).unwrap();
        let chosen = chosen.into_inner();
        samples.push((chosen.iter().map(|(variants, index)| variants[*index]).collect(), value));
        let Some(last) = chosen.iter().rposition(|(variants, index)| index + 1 < variants.len()) else {
            return samples;
        };
        wanted = chosen[..=last].iter().map(|(_, index)| *index).collect();
        wanted[last] += 1;
    }
}

/// Gives each option and list one item. A field's value follows from its name, so that swapped fields show.
#[derive(Clone, Copy)]
struct Sampler<'a> {
    /// The variants to choose for the first enums; later enums get their first variant.
    wanted: &'a [usize],
    chosen: &'a RefCell<Vec<(Names, usize)>>,
    field: &'static str,
}

/// Defines methods of `Deserializer`: `name(arguments before the visitor) => result`.
macro_rules! answers {
    ($self:ident, $visitor:ident; $($method:ident($($name:tt: $type:ty),*) => $result:expr;)*) => {
        $(fn $method<V: Visitor<'de>>($self, $($name: $type,)* $visitor: V) -> Result<V::Value, Error> { $result })*
    };
}

impl<'de> Deserializer<'de> for Sampler<'_> {
    type Error = Error;

    answers! { self, visitor;
        deserialize_any() => visitor.visit_u64(self.field.bytes().map(u64::from).sum());
        deserialize_u8() => visitor.visit_u8(self.field.bytes().fold(0, u8::wrapping_add));
        deserialize_bool() => visitor.visit_bool(self.field.len() % 2 == 1);
        deserialize_string() => visitor.visit_str(self.field);
        deserialize_bytes() => visitor.visit_bytes(&self.field.repeat(16).as_bytes()[..16]);
        deserialize_unit() => visitor.visit_unit();
        deserialize_option() => visitor.visit_some(self);
        deserialize_newtype_struct(_: &'static str) => visitor.visit_newtype_struct(self);
        deserialize_seq() => self.deserialize_tuple(1, visitor);
        deserialize_tuple(count: usize) => visitor.visit_seq(SeqDeserializer::new(repeat_n(self, count)));
        deserialize_map() => visitor.visit_map(MapDeserializer::new(once((self, self))));
        deserialize_struct(_: &'static str, fields: Names) => self.struct_variant(fields, visitor);
        deserialize_enum(_: &'static str, variants: Names) => {
            let index = self.wanted.get(self.chosen.borrow().len()).copied().unwrap_or(0);
            self.chosen.borrow_mut().push((variants, index));
            visitor.visit_enum(Variant(variants[index], self))
        };
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u16 u32 u64 f32 f64 char str byte_buf unit_struct tuple_struct identifier ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl IntoDeserializer<'_> for Sampler<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct Variant<'a>(&'static str, Sampler<'a>);

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Sampler<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Sampler<'a>), Error> {
        seed.deserialize(self.0.into_deserializer()).map(|variant| (variant, self.1))
    }
}

impl<'de> VariantAccess<'de> for Sampler<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    answers! { self, visitor;
        tuple_variant(count: usize) => self.deserialize_tuple(count, visitor);
        struct_variant(fields: Names) =>
            visitor.visit_seq(SeqDeserializer::new(fields.iter().map(|field| Sampler { field, ..self })));
    }
}
