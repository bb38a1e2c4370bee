//! The values of `--target` and `--target-config`: a broker or cluster, its name in reports, and its login.

use std::str::FromStr;

use anyhow::{Result, ensure};

use super::Options;
use super::command_config::CommandConfig;

/// Each target has a colour of its own in the charts.
pub(crate) const TARGETS_MAX: usize = 8;
/// A longer name does not fit into a chart's legend.
const NAME_CHARACTERS_MAX: usize = 40;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub name: String,
    pub bootstrap_servers: String,
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // An address has no `=`, but a name such as `flush.messages=1` may.
        let parts = text.rsplit_once('=').map(|(name, servers)| (name.trim(), servers.trim()));
        let Some((name, servers)) = parts.filter(|(name, servers)| !name.is_empty() && !servers.is_empty()) else {
            return Err("expected NAME=HOST:PORT, such as kafka=localhost:9092".to_owned());
        };
        if name.chars().count() > NAME_CHARACTERS_MAX || name.contains(char::is_control) {
            return Err(format!("a name has at most {NAME_CHARACTERS_MAX} characters, and no control characters"));
        }
        Ok(Self { name: name.to_owned(), bootstrap_servers: servers.to_owned() })
    }
}

#[derive(Clone, Debug)]
pub(crate) struct TargetConfig {
    name: String,
    pub config: CommandConfig,
}

impl FromStr for TargetConfig {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, path) = text.rsplit_once('=').ok_or("expected NAME=FILE, such as kafka=kafka.properties")?;
        let config = path.trim().parse().map_err(|error| format!("{error}"))?;
        Ok(Self { name: name.trim().to_owned(), config })
    }
}

impl Options {
    /// Returns the options of a run on `target` alone.
    pub(crate) fn on_target(&self, target: &Target) -> Self {
        let mut options = self.clone();
        options.bootstrap_servers.clone_from(&target.bootstrap_servers);
        options.targets.retain(|other| other == target);
        let own = std::mem::take(&mut options.target_configs).into_iter().rfind(|it| it.name == target.name);
        options.command_config = own.map(|it| it.config).or(options.command_config);
        options
    }

    pub(super) fn check_target_configs(&self) -> Result<()> {
        for TargetConfig { name, .. } in &self.target_configs {
            let is_known = self.targets.iter().any(|target| target.name == *name);
            ensure!(is_known, "--target-config names {name:?}, but no --target has that name");
        }
        ensure!(!self.is_swept("target-config"), "--sweep cannot change a login: give one --target for each");
        Ok(())
    }
}

/// Checks that a report can tell the targets apart.
pub(super) fn check(targets: &[Target]) -> Result<()> {
    ensure!(targets.len() <= TARGETS_MAX, "--target can be given at most {TARGETS_MAX} times");
    for (index, Target { name, .. }) in targets.iter().enumerate() {
        let is_new = targets[..index].iter().all(|earlier| earlier.name != *name);
        ensure!(is_new, "two targets are named {name}; for one cluster, write --target {name}=HOST:PORT,HOST:PORT");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_a_name_and_addresses() {
        let target: Target = "Kafka, flush.messages=1 = a:1,b:2".parse().unwrap();
        assert_eq!((&*target.name, &*target.bootstrap_servers), ("Kafka, flush.messages=1", "a:1,b:2"));
        for wrong in ["a:1", "=a:1", "name=", "a\nb=a:1", &format!("{}=a:1", "x".repeat(41))] {
            assert!(wrong.parse::<Target>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn targets_are_few_and_have_different_names() {
        let targets: Vec<Target> = (0..=TARGETS_MAX).map(|n| format!("{n}=a:1").parse().unwrap()).collect();
        assert!(check(&targets[1..]).is_ok() && check(&targets).is_err());
        assert!(check(&[targets[0].clone(), targets[0].clone()]).is_err());
    }
}
