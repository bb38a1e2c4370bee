//! Tests of brokers that differ in their settings that delete.

use metadata::change::{
    Action, Change, ConfigChange, ConfigOwner, ConfigRecord, DeclareSettings, RegisterBroker, SetConfigs,
};
use metadata::image::Image;

use super::*;
use crate::topic::describe;
use crate::{Config, broker};

struct Cluster {
    image: Image,
    configs: Vec<Config>,
}

impl Cluster {
    /// Broker N was started with the settings at index N, and has declared them.
    fn of(settings: &[&[(&str, &str)]]) -> Cluster {
        let mut cluster = Cluster { image: Image::empty("cluster", []), configs: Vec::new() };
        for (broker, settings) in (0..).zip(settings) {
            let mut config = Config::default();
            settings.iter().for_each(|(name, value)| config.broker.assign(name, broker::check(name, value).unwrap()));
            cluster.apply(Action::RegisterBroker(RegisterBroker { broker, ..RegisterBroker::default() }));
            cluster.apply(Action::DeclareSettings(DeclareSettings { broker, settings: config.broker.deleting() }));
            cluster.configs.push(config);
        }
        cluster
    }

    fn apply(&mut self, action: Action) {
        self.image = self.image.apply(self.image.version() + 1, &Change::new(action)).unwrap().0;
    }

    fn set(&mut self, owner: ConfigOwner, name: &str, value: &str) {
        let configs = vec![ConfigRecord { name: name.into(), value: Some(value.into()) }];
        self.apply(Action::SetConfigs(SetConfigs { changes: vec![ConfigChange { owner: Some(owner), configs }] }));
    }

    fn running(&self) -> impl Iterator<Item = Running<'_>> {
        (0..).zip(&self.configs).map(|(id, config)| Running::of(config, &self.image, BrokerId(id)))
    }

    fn in_force(&self, name: &str) -> Vec<String> {
        self.running().map(|running| running.broker().deleting()[name].clone()).collect()
    }
}

#[test]
fn the_value_that_keeps_most_is_in_force_on_every_broker() {
    for (name, less, more) in [
        ("delete.topic.undo.ms", "0", "5"),
        ("log.cleaner.delete.retention.ms", "9", "10"),
        ("log.cleaner.min.compaction.lag.ms", "0", "10"),
        ("log.dir.usage.policy", "delete-oldest", "refuse"),
        ("log.retention.bytes", "1000", "-1"),
        ("log.retention.ms", "1000", "20000"),
        ("offsets.retention.minutes", "1", "2"),
        ("remote.log.delete.delay.ms", "0", "5"),
    ] {
        assert_eq!(Cluster::of(&[&[(name, less)], &[(name, more)], &[(name, less)]]).in_force(name), [more; 3]);
        assert_eq!(Cluster::of(&[&[(name, less)], &[(name, less)]]).in_force(name), [less; 2]);
    }
}

#[test]
fn a_broker_without_settings_describes_the_retention_of_its_cluster() {
    let cluster = Cluster::of(&[&[("log.retention.hours", "-1")], &[]]);
    let joined = cluster.running().nth(1).unwrap();
    let described = describe::topic(&Configs::new(), &joined).into_iter().find(|it| it.name == "retention.ms");
    assert_eq!(described.unwrap().value.as_deref(), Some("-1"));
    let overruled = vec![(BrokerId(1), "604800000".to_owned())];
    let expected = Disagreement { name: "log.retention.ms", in_force: "-1".into(), overruled };
    assert!(cluster.running().all(|running| running.disagreements().eq([expected.clone()])));
}

#[test]
fn a_change_for_one_broker_deletes_nothing_and_one_for_all_ends_the_disagreement() {
    let mut cluster = Cluster::of(&[&[("log.retention.hours", "1")], &[("log.retention.minutes", "60")]]);
    assert!(cluster.running().all(|running| running.disagreements().count() == 0));
    cluster.set(ConfigOwner::Broker(0), "log.retention.ms", "5");
    assert_eq!(cluster.in_force("log.retention.ms"), ["3600000"; 2]);
    cluster.set(ConfigOwner::AllBrokers(true), "log.retention.ms", " 5 ");
    assert_eq!(cluster.in_force("log.retention.ms"), ["5"; 2]);
    assert!(cluster.running().all(|running| running.disagreements().count() == 0));
}

#[test]
fn the_disk_limit_is_a_brokers_own_unless_it_deletes() {
    let limits = |policy| {
        let [low, high] = ["50", "90"].map(|percent| [(DISK_LIMIT.name, percent), (DISK_POLICY.name, policy)]);
        Cluster::of(&[&low, &high]).in_force(DISK_LIMIT.name)
    };
    assert_eq!([limits("refuse"), limits("delete-oldest")], [["50", "90"], ["90", "90"]]);
}
