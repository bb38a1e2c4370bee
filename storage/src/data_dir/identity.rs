//! `meta.properties`: the cluster, broker and directory id of a data directory.
//!
//! *Which core*: any; text in, text out.
//! *Invariants*: what is written reads back the same. Unknown keys are ignored. A missing key is a mismatch, except
//! `cluster.id`.
//! *Why* Kafka's keys: Kafka's tools read them. `chronik.format.version` is ours: the format of everything in the
//! directory.
//! Source: KIP-631 and KIP-858 (`version=1`, `cluster.id`, `node.id`, `directory.id`).

use model::kafka_id;
use uuid::Uuid;

/// Version of the layout of everything in a data directory. A broker reads its own version and older ones.
pub(crate) const FORMAT_VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster; none until the broker has joined one.
    pub cluster_id: Option<String>,
    pub node_id: i32,
    /// Id of the directory itself. A broker that restarts with a different directory id has lost its disk.
    pub directory_id: Uuid,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("it belongs to cluster {found}, this broker is of cluster {wanted}")]
    Cluster { found: String, wanted: String },
    #[error(
        "it belongs to broker {found}, this is broker {wanted}: set node-id to {found}, or mount the disk of broker \
         {wanted}. A directory keeps the id of its first start. If that id was a mistake, start with an empty \
         directory, and keep this one while it may have the only copy of any records. If the cluster then lists a \
         broker {found} that should not exist, run `chronik broker remove {found}`"
    )]
    Node { found: i32, wanted: i32 },
    /// A newer release wrote the directory.
    #[error("it is of format {found}, this release knows formats up to {FORMAT_VERSION}: use a newer release")]
    NewerFormat { found: u32 },
    #[error("{0}")]
    Damaged(String),
}

impl Identity {
    pub(crate) fn to_properties(&self) -> String {
        let cluster = self.cluster_id.as_ref().map(|id| format!("cluster.id={id}\n")).unwrap_or_default();
        format!(
            "version=1\n{cluster}node.id={}\ndirectory.id={}\nchronik.format.version={FORMAT_VERSION}\n",
            self.node_id,
            kafka_id::to_text(self.directory_id),
        )
    }
    /// Returns the identity in `text` if it is this broker's. `self` is the expected identity; its `directory_id` is
    /// ignored.
    pub fn check(&self, text: &[u8]) -> Result<Identity, Mismatch> {
        let found = parse(text)?;
        if found.node_id != self.node_id {
            return Err(Mismatch::Node { found: found.node_id, wanted: self.node_id });
        }
        match (&found.cluster_id, &self.cluster_id) {
            (Some(found), Some(wanted)) if found != wanted => {
                Err(Mismatch::Cluster { found: found.clone(), wanted: wanted.clone() })
            }
            (None, Some(_)) => Ok(Identity { cluster_id: self.cluster_id.clone(), ..found }),
            (Some(_) | None, _) => Ok(found),
        }
    }
}

pub(super) fn parse(text: &[u8]) -> Result<Identity, Mismatch> {
    let text = str::from_utf8(text).map_err(|_| Mismatch::Damaged("it is not text".to_owned()))?;
    let value = |wanted: &str| {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let mut pairs = lines.filter_map(|line| line.split_once('='));
        pairs.find_map(|(key, value)| (key.trim() == wanted).then(|| value.trim()))
    };
    let required = |wanted: &str| value(wanted).ok_or_else(|| Mismatch::Damaged(format!("{wanted} is missing")));
    let wrong = |wanted: &str| Mismatch::Damaged(format!("{wanted} has no valid value"));
    if value("chronik.format.version").is_none() && value("version").is_some() {
        let why = "it is Apache Kafka's, whose files this broker cannot read: use an empty directory (see docs/start/migration.md)";
        return Err(Mismatch::Damaged(why.to_owned()));
    }
    let format: u32 = required("chronik.format.version")?.parse().map_err(|_| wrong("chronik.format.version"))?;
    if format > FORMAT_VERSION {
        return Err(Mismatch::NewerFormat { found: format });
    }
    Ok(Identity {
        cluster_id: value("cluster.id").map(str::to_owned),
        node_id: required("node.id")?.parse().map_err(|_| wrong("node.id"))?,
        directory_id: kafka_id::from_text(required("directory.id")?).ok_or_else(|| wrong("directory.id"))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity { cluster_id: Some("c1".to_owned()), node_id: 3, directory_id: Uuid::from_u128(0x1234) }
    }

    #[test]
    fn meta_properties_match_kafkas_format_and_can_be_read_back() {
        let text = identity().to_properties();
        let golden =
            "version=1\ncluster.id=c1\nnode.id=3\ndirectory.id=AAAAAAAAAAAAAAAAAAASNA\nchronik.format.version=1\n";
        assert_eq!(text, golden);
        assert_eq!(identity().check(text.as_bytes()), Ok(identity()));
        let unjoined = Identity { cluster_id: None, ..identity() };
        assert_eq!(unjoined.check(unjoined.to_properties().as_bytes()), Ok(unjoined.clone()));
        assert_eq!(identity().check(unjoined.to_properties().as_bytes()), Ok(identity()), "it joins now");
        assert_eq!(unjoined.check(text.as_bytes()), Ok(identity()), "it has joined before");
    }

    #[test]
    fn a_directory_of_another_broker_or_cluster_is_refused_with_the_reason() {
        let text = identity().to_properties();
        let refused = |wanted: Identity, text: &str| wanted.check(text.as_bytes()).expect_err("refused").to_string();
        let other_node = Identity { node_id: 4, ..identity() };
        let why = refused(other_node, &text);
        assert!(why.starts_with("it belongs to broker 3, this is broker 4") && why.contains("an empty directory"));
        let other_cluster = Identity { cluster_id: Some("c2".to_owned()), ..identity() };
        assert_eq!(refused(other_cluster, &text), "it belongs to cluster c1, this broker is of cluster c2");
        assert!(refused(identity(), "version=1\nnode.id=3\n").contains("Apache Kafka's"));
        let newer = text.replace("format.version=1", "format.version=2");
        assert!(refused(identity(), &newer).contains("newer release"));
        for (broken, what) in [("node.id=3", "node.id is missing"), ("directory.id=", "directory.id is missing")] {
            assert_eq!(refused(identity(), &text.replace(broken, "#")), what);
        }
        assert_eq!(refused(identity(), &text.replace("=3", "=x")), "node.id has no valid value");
        assert!(identity().check(&[0xff]).is_err());
    }
}
