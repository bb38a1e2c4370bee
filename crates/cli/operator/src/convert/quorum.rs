//! Converts the node's id and its controllers to the settings of a cluster.
//!
//! *Invariants*: `bootstrap` is true only on a node that Kafka's file shows to be a voter. Kafka's separate controllers
//! and ZooKeeper servers never become a broker's peers: they do not exist in the new cluster.

use config::address::Advertised;

use super::draft::Draft;
use super::listeners::Listeners;
use super::properties::{Properties, Property, items};

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const PEERS_EXAMPLE: &str = "1@kafka1.example.com:9192,2@kafka2.example.com:9192,3@kafka3.example.com:9192";

pub(super) fn convert(properties: &mut Properties, listeners: &Listeners, draft: &mut Draft) {
    let id = convert_id(properties, draft);
    let roles = properties.take_words("process.roles", draft);
    let lacks_role = |role| roles.as_ref().is_some_and(|roles| items(roles).all(|given| given != role));
    if lacks_role("BROKER") {
        let note = "Kafka's node is only a controller, but every node here is a broker too. Usually you need only \
                    the files of Kafka's brokers.";
        draft.notes.push(note.into());
    }
    // A broker that is being moved to KRaft names ZooKeeper and the controllers, and has no role.
    let zookeeper = roles.is_none().then(|| properties.take("zookeeper.connect")).flatten();
    let peers = match (zookeeper, properties.take_first(&[VOTERS, SERVERS], draft)) {
        (None, None) if roles.is_none() => return,
        (None, None) => Err("the file names no controllers".into()),
        (Some(zookeeper), controllers) => {
            controllers.inspect(|it| draft.discard(it, "the voters here are brokers"));
            Err(format!("{} does not name the brokers", zookeeper.origin()))
        }
        (None, Some(controllers)) if lacks_role("CONTROLLER") => {
            Err(format!("{} names separate controllers, and the voters here are brokers", controllers.origin()))
        }
        (None, Some(controllers)) => peers(&controllers, id, listeners).map(|peers| (peers, controllers.origin())),
    };
    listeners.convert_peer_listener(draft);
    match peers {
        Ok((peers, from)) => {
            draft.set("peers", peers, from);
            draft.set("bootstrap", "true", "this node is a voter");
        }
        Err(why) => {
            let why = format!(
                "{why}. Name 1, 3 or 5 brokers as voters, with the ports of their raft-addr, in the same way on all \
                 brokers"
            );
            // The example stands in while the other settings are checked, so it must suit them.
            let local_address = draft.value("raft-addr").filter(|_| listeners.are_only_local());
            let example =
                local_address.map_or(PEERS_EXAMPLE.to_owned(), |address| format!("{}@{address}", id.unwrap_or(1)));
            draft.gap("peers", why, Some(&example));
            draft.gap("bootstrap", "true if peers names this broker, else false", Some("true"));
        }
    }
}

fn convert_id(properties: &mut Properties, draft: &mut Draft) -> Option<i32> {
    let given: Vec<Property> = ["node.id", "broker.id"].iter().filter_map(|name| properties.take(name)).collect();
    let parse = |property: &Property| {
        let id = property.value()?.parse().map_err(|_| format!("{} is not a number", property.origin()))?;
        Ok((id, property.origin()))
    };
    let ids: Result<Vec<(i32, String)>, String> = given.iter().map(parse).collect();
    // -1 means that the id is not set.
    let ids = ids.map(|ids| ids.into_iter().filter(|(id, _)| *id >= 0).collect::<Vec<_>>());
    let why = match ids.as_deref() {
        Ok([(one, first), (other, second)]) if one != other => format!("{first} and {second} differ"),
        Ok(ids @ [(id, _), ..]) => {
            let from: Vec<&str> = ids.iter().map(|(_, from)| from.as_str()).collect();
            draft.set("node-id", id.to_string(), from.join(", "));
            return Some(*id);
        }
        Ok([]) => "the file has no id; give each broker its own".into(),
        Err(why) => why.clone(),
    };
    draft.gap("node-id", why, Some("1"));
    None
}

/// The voters as `ID@HOST:PORT,..`, if this node is one of them.
fn peers(controllers: &Property, id: Option<i32>, listeners: &Listeners) -> Result<String, String> {
    let (list, origin): (Vec<&str>, _) = (items(controllers.value()?).collect(), controllers.origin());
    if controllers.name == VOTERS {
        let is_own = |voter: &&str| voter.split_once('@').is_some_and(|(voter, _)| voter.parse().ok() == id);
        return match id.is_none() || list.iter().any(is_own) {
            true => Ok(list.join(",")),
            false => Err(format!("{origin} does not name this node")),
        };
    }
    match (&list[..], id) {
        ([only], Some(id)) if only.parse().is_ok_and(|it: Advertised| listeners.is_own_controller(&it)) => {
            Ok(format!("{id}@{only}"))
        }
        _ => Err(format!("{origin} lacks the ids of the controllers")),
    }
}
