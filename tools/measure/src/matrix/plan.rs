//! What a table of the matrix measures, and the tables of the docs.
//!
//! Why so few rows: all published tables together must take about a quarter of an hour on two cores.

use super::sides::Side::{self, Chronik, Floor, Kafka, KafkaFlush};
use crate::disk::Disk;
use crate::shapes::Shape;

pub(super) struct Plan {
    /// Also the key of the stored table.
    pub title: &'static str,
    pub disk: Option<Disk>,
    pub nodes: u16,
    pub sides: Vec<Side>,
    pub shapes: Vec<&'static Shape>,
}

pub(super) const FAST: &str = "One broker, fast device";
pub(super) const SLOW: &str = "One broker, slow disk";

pub(super) fn published() -> Vec<Plan> {
    let plan = |title, disk, nodes, sides: &[Side], loads: &str| {
        let shapes = loads.split(' ').map(Shape::named).collect();
        Plan { title, disk: Some(disk), nodes, sides: sides.to_vec(), shapes }
    };
    let most = "bulk many-producers one-window wide tiny steady unbatched one-record paced";
    vec![
        plan(FAST, Disk::Fast, 1, &[Chronik, Kafka, Floor], most),
        plan(SLOW, Disk::Ext4, 1, &[Chronik, Kafka, KafkaFlush, Floor], "bulk many-producers unbatched one-record"),
        plan(
            "Three brokers, fast device",
            Disk::Fast,
            3,
            &[Chronik],
            "bulk many-producers consumed unbatched large-batches",
        ),
    ]
}
