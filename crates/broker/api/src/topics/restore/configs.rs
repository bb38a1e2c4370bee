//! Chooses the configs of a topic that is restored from the remote store. Pure.

use std::collections::BTreeMap;

use config::topic::{loss, validate};
use extensions::import;
use metadata::controller::COPY_DISABLE;
use metadata::image::{DELETE_INHERITED, PLACEMENT, TIERED};

/// Neither the old retention nor the new cluster's defaults may remove what was just restored.
const FORCED: [(&str, &str); 4] =
    [(TIERED, "true"), ("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

pub(super) fn inherited(old: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let is_about_old_cluster =
        |name: &str| [PLACEMENT, loss::NAME, DELETE_INHERITED].contains(&name) || name.ends_with(".throttled.replicas");
    // Without uploads, the local retention must equal the total one.
    let uploads = !old.get(COPY_DISABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let mut configs = old.clone();
    configs.retain(|name, _| !is_about_old_cluster(name) && (uploads || !name.starts_with("local.retention.")));
    configs.retain(|name, _| !import::CONFIGS.contains(&name.as_str()));
    // A later build may have written the manifest.
    configs.retain(|name, value| validate(name, value).is_ok());
    configs.extend(FORCED.map(|(name, value)| (name.to_owned(), value.to_owned())));
    configs
}
