//! Tests of tiered topics. Many repeat a fault that another broker has had, and name its ticket.

mod deletion;
mod epochs;
mod leaders;
mod losses;
mod reads;
mod stores;

use remote_store::sim::Faults;

use crate::script::Cluster;
use crate::world::Crash;

/// Broker 1 leads ten records. The first nine are only in the store.
fn with_uploads(brokers: usize, replicas: &[i32], configs: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::tiered(brokers, 1, replicas, configs);
    cluster.fill(1, 0..10);
    cluster.until_evicted(9);
    cluster
}

fn set_store_down(cluster: &Cluster, is_down: bool) {
    cluster.world.store.set_faults(Faults { is_down, ..Faults::default() });
}

/// Cuts the power of the only replica, and waits until it leads again.
fn restart(cluster: &mut Cluster, broker: i32) {
    cluster.crash(broker, Crash::Power);
    cluster.start(broker);
    cluster.until_ready(&[broker]);
    cluster.until_led(broker, 0);
}
