//! Which changed stores a running broker takes up.

use config::Sources;
use config::process::Machine;
use tls::issue::Authority;

use super::*;

const SETTINGS: &str = "listeners = 'SSL://localhost:1'
    raft-addr = '127.0.0.1:2'
    peers = '2@localhost:3'
    ssl = { keystore.location = 'broker', truststore.location = 'clients-ca', client.auth = 'required' }
    peer = { tls = 'require', ssl.keystore.location = 'peer', ssl.truststore.location = 'peers-ca' }";

#[test]
fn a_reload_refuses_what_a_start_refuses_or_warns_of() {
    let folder = tempfile::tempdir().unwrap();
    let [clients, peers, new] = ["clients", "peers", "new"].map(|name| Authority::generate(name).unwrap());
    let write = |name: &str, parts: &[&str]| std::fs::write(folder.path().join(name), parts.concat()).unwrap();
    let issue = |name, ca, host| {
        let issued = Authority::open(ca).unwrap().issue(name, &[host], 9).unwrap();
        write(name, &[&issued.certificate, issued.key.expose()]);
    };
    let sources = Sources { file: Some((folder.path().join("chronik.toml"), SETTINGS.into())), ..Sources::default() };
    let config = Config::load(&sources, &Machine::with_processors(2)).unwrap();
    let start = || Stores::load(&config, [0; 32]).usable();
    write("clients-ca", &[&clients.certificate]);
    write("peers-ca", &[&peers.certificate]);
    issue("broker", &clients, "localhost");
    issue("peer", &peers, "localhost");
    let mut stores = start().unwrap();
    let [listener, peer] = &mut stores.all[..] else { panic!("two stores") };
    let in_use = stores.peer.unwrap();
    let first = in_use.get();

    for (ca, host, why) in [(&clients, "localhost", "does not trust"), (&peers, "other", "advertised host")] {
        issue("peer", ca, host);
        assert!(peer.reload().unwrap_err().contains(why));
        assert_eq!(start().unwrap().all[1].reload(), Ok(()), "a broker that runs with the flaw can renew");
    }
    issue("peer", &peers, "localhost");
    write("clients-ca", &[&clients.certificate, &new.certificate]);
    write("peers-ca", &[&peers.certificate, &new.certificate]);
    assert_eq!(listener.reload(), Ok(()));
    assert_eq!(Some(peer.reload().unwrap_err()), start().err());
    assert!(Arc::ptr_eq(&first, &in_use.get()));

    write("clients-ca", &[&clients.certificate]);
    assert_eq!((listener.reload(), peer.reload()), (Ok(()), Ok(())));
    assert!(!Arc::ptr_eq(&first, &in_use.get()));
    write("clients-ca", &[&new.certificate]);
    assert!(listener.reload().unwrap_err().contains("could pass for a broker"));
}
