//! Lets a broker start with any value of a setting that a release has ignored.
//!
//! *Invariants*: a value that cannot work is still ignored, with a [`Doubt`] that says why.

use metadata::controller::group_configs::HEARTBEATS;

use crate::{Doubt, Layers, Setting, broker, group};

pub(crate) fn setting(name: &str) -> Option<&'static Setting> {
    broker::setting(name).filter(|it| it.name.starts_with("group.share."))
}

impl Layers {
    pub(crate) fn ignore(&mut self, setting: &'static Setting, why: &str) {
        let (why, remedy) = (format!("this value is ignored ({why})"), "correct it, or leave it out".to_owned());
        self.doubts.push(Doubt { name: setting.name, why, remedy });
    }

    /// Brings back the defaults of a heartbeat interval and a session timeout that do not fit each other.
    pub(crate) fn ignore_late_heartbeats(&mut self) {
        let bounds = self.broker.group_bounds();
        for configs in HEARTBEATS.map(<[&str; 2]>::from) {
            let [interval_ms, timeout_ms] = configs.map(|config| bounds.of(config).default);
            if interval_ms < timeout_ms {
                continue;
            }
            for it in configs.into_iter().filter_map(|config| setting(group::settings(config)[1].name)) {
                let Some((_, origin)) = self.origins.remove(it.name) else { continue };
                let default = it.default.and_then(|text| it.kind.parse(it.name, text).ok());
                self.broker.assign(it.name, default.expect("it has a default"));
                let why = format!("a session of {timeout_ms} ms is too short for a heartbeat every {interval_ms} ms");
                self.ignore(it, &format!("{origin}: {why}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::Machine;
    use crate::{Config, Sources};

    fn load(text: String) -> Config {
        let sources = Sources { file: Some(("c.toml".into(), text)), ..Sources::default() };
        Config::load(&sources, &Machine::with_processors(2)).unwrap()
    }

    #[test]
    fn no_value_stops_a_start() {
        let names = || broker::names().filter(|name| setting(name).is_some());
        for value in ["1", "2147483647"] {
            names().for_each(|name| drop(load(format!("{name} = {value}"))));
        }
        let unusable = names().flat_map(|name| ["0", "'many'"].map(|value| format!("{name} = {value}")));
        for line in unusable.chain(["group.share.session.timeout.ms = 3000".to_owned()]) {
            let config = load(line);
            assert_eq!(config.broker, Config::default().broker);
            assert!(matches!(config.doubts(), [it] if it.why.contains("ignored (c.toml:1: ")), "{:?}", config.doubts());
        }
    }
}
