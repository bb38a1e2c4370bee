//! The cluster's client quotas, and which of them applies to a client.
//!
//! *Which core*: any. Pure.

use std::sync::Arc;

use auth::quota::{Entity, Name, Quota, Rate};

use super::OrderedMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas {
    /// See [`Rate::encode`].
    values: OrderedMap<(Arc<Entity>, Rate), u64>,
}

/// An [`Entity`] with borrowed names, and the same order.
type Names<'a> = (Option<Option<&'a str>>, Option<Option<&'a str>>);

fn names_of(entity: &Entity) -> Names<'_> {
    (entity.user.as_ref().map(Name::exact), entity.client_id.as_ref().map(Name::exact))
}

impl Quotas {
    pub fn len(&self) -> usize {
        self.values.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Each quota with its encoded value, by entity.
    pub fn iter(&self) -> impl Iterator<Item = (&Entity, Rate, u64)> {
        self.values.iter().map(|((entity, rate), value)| (&**entity, *rate, *value))
    }

    /// The most specific quota of a client: the user decides first, then the client id. A name comes before the default,
    /// and the default before an entity without that part. `user` is the principal without `User:`.
    pub fn find(&self, rate: Rate, user: &str, client_id: &str) -> Option<Quota> {
        let choices = |name| [Some(Some(name)), Some(None), None];
        let mut entities = choices(user).into_iter().flat_map(|user| choices(client_id).map(|id| (user, id)));
        entities.find_map(|names| {
            Some(Quota {
                value: rate.decode(self.of_names(names, rate)?),
                user: names.0.map(|_| user.to_owned()),
                client_id: names.1.map(|_| client_id.to_owned()),
            })
        })
    }

    pub(crate) fn get(&self, entity: &Entity, rate: Rate) -> Option<u64> {
        self.of_names(names_of(entity), rate)
    }

    pub(super) fn set(&mut self, entity: Entity, rate: Rate, value: Option<u64>) {
        let key = (Arc::new(entity), rate);
        match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
    }

    fn of_names(&self, names: Names<'_>, rate: Rate) -> Option<u64> {
        let found = self.values.find(|probe| (names_of(&probe.0), probe.1).cmp(&(names, rate)));
        found.map(|(_, value)| *value)
    }
}
