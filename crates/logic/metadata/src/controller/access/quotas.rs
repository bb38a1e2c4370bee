//! Sets and removes client quotas.
//!
//! *Which core*: metadata. Pure.

use auth::quota::{Entity, Name, Rate};
use serde::{Deserialize, Serialize};

use super::{AccessError, Count, check_length, decide_each};
use crate::change::{ChangeAccess, QuotaRecord};
use crate::controller::{Decision, duplicates};
use crate::image::Image;
use crate::limits::QUOTAS_MAX;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaAlteration {
    pub entity: Entity,
    /// See [`Rate::encode`]; `None` removes the quota.
    pub rates: Vec<(Rate, Option<u64>)>,
}

pub fn alter_quotas(image: &Image, alterations: &[QuotaAlteration]) -> Decision<Vec<Result<(), AccessError>>> {
    let twice = duplicates(alterations.iter().map(|alteration| &alteration.entity));
    let mut count = Count { what: "quotas", now: image.quotas().len(), max: QUOTAS_MAX };
    let alter = |alteration: &QuotaAlteration, records: &mut Vec<QuotaRecord>| {
        let QuotaAlteration { entity, rates } = alteration;
        if twice.contains(entity) {
            return Err(AccessError::InvalidRequest("Ignoring duplicate entity".to_owned()));
        }
        check(alteration).map_err(AccessError::InvalidRequest)?;
        let before = |rate: &Rate| image.quotas().get(entity, *rate);
        let set = rates.iter().filter(|(_, value)| value.is_some()).count();
        count.change(set, rates.iter().filter_map(|(rate, _)| before(rate)).count())?;
        let changed = rates.iter().filter(|(rate, value)| before(rate) != *value);
        records.extend(changed.map(|(rate, value)| QuotaRecord::of(entity, *rate, *value)));
        Ok(())
    };
    decide_each(alterations, alter, |quotas| ChangeAccess { quotas, ..ChangeAccess::default() })
}

fn check(QuotaAlteration { entity, rates }: &QuotaAlteration) -> Result<(), String> {
    for (what, name) in [("user name", &entity.user), ("client id", &entity.client_id)] {
        check_length(what, name.as_ref().and_then(Name::exact).unwrap_or_default())?;
    }
    if *entity == Entity::default() {
        Err("Invalid empty client quota entity".to_owned())
    } else if let Some(rate) = duplicates(rates.iter().map(|(rate, _)| rate)).first() {
        Err(format!("Duplicate quota key {} not updating quota for this entity", rate.key()))
    } else if let Some((rate, _)) = rates.iter().find(|(rate, value)| value.is_some_and(|it| !rate.is_valid(it))) {
        Err(format!("Quota {} must be greater than 0", rate.key()))
    } else {
        Ok(())
    }
}
