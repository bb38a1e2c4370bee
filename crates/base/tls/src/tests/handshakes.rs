//! Whom the configurations admit.

use auth::settings::{ClientAuth, KeyStore, PeerTls, Tls, TrustStore};
use rustls::{HandshakeKind, ProtocolVersion};

use super::{Files, handshake, peer, server, tls};
use crate::client;
use crate::issue::Authority;

struct Ca(Authority, TrustStore);

impl Ca {
    fn new() -> Ca {
        let own = Authority::generate("ca").unwrap();
        Ca(Authority::open(&own).unwrap(), TrustStore { certificates: Some(own.certificate), ..TrustStore::default() })
    }

    /// `days` count from yesterday.
    fn keystore(&self, host: &str, days: i64) -> KeyStore {
        let issued = self.0.issue(host, &[host], days).unwrap();
        KeyStore { key: Some(issued.key), certificate_chain: Some(issued.certificate), ..KeyStore::default() }
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_client_checks_issuer_host_and_time() {
    let ca = Ca::new();
    let (valid, expired) = (server(&tls(ca.keystore("a", 9))).unwrap(), server(&tls(ca.keystore("a", 0))).unwrap());
    let dial = |ca: &Ca, checks_host, host, to| handshake(&client(Some(&ca.1), None, checks_host).unwrap(), host, to);
    assert!(dial(&ca, true, "a", &valid).is_ok() && dial(&ca, false, "b", &valid).is_ok());
    assert!(dial(&ca, true, "b", &valid).unwrap_err().contains("not valid for name"));
    assert!(dial(&ca, false, "a", &expired).unwrap_err().contains("expired"));
    assert!(dial(&Ca::new(), false, "a", &valid).is_err());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_clients_certificate_is_checked_on_every_connection() {
    let (ca, other) = (Ca::new(), Ca::new());
    let listener = |client_auth| server(&Tls { client_auth, ..tls(ca.keystore("a", 9)) }).unwrap();
    let dialer = |identity: Option<KeyStore>| client(Some(&ca.1), identity.as_ref(), true).unwrap();
    let (requested, required) =
        (listener(ClientAuth::Requested(ca.1.clone())), listener(ClientAuth::Required(ca.1.clone())));
    assert!(handshake(&dialer(None), "a", &requested).unwrap().peer_certificates().is_none());
    assert!(handshake(&dialer(None), "a", &required).is_err());
    for listener in [requested, required] {
        assert!(handshake(&dialer(Some(other.keystore("c", 9))), "a", &listener).is_err());
        assert!(handshake(&dialer(Some(ca.keystore("c", 0))), "a", &listener).is_err());
        let mut eager = (*dialer(Some(ca.keystore("c", 9)))).clone();
        eager.resumption = rustls::client::Resumption::default();
        let eager = eager.into();
        for _ in 0..2 {
            let accepted = handshake(&eager, "a", &listener).unwrap();
            assert_eq!(accepted.handshake_kind(), Some(HandshakeKind::Full));
            assert_eq!(crate::subject(&accepted.peer_certificates().unwrap()[0]).unwrap(), "CN=c");
        }
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn protocols_and_cipher_suites_are_chosen_by_their_names() {
    let ca = Ca::new();
    let agree = |protocols: &str, suites: &str| {
        let list = |text: &str| text.split_terminator(',').map(str::to_owned).collect();
        let settings = Tls { protocols: list(protocols), cipher_suites: list(suites), ..tls(ca.keystore("a", 9)) };
        let config = server(&settings).map_err(|error| error.to_string())?;
        let accepted = handshake(&client(Some(&ca.1), None, true).unwrap(), "a", &config)?;
        Ok::<_, String>((
            accepted.protocol_version().unwrap(),
            u16::from(accepted.negotiated_cipher_suite().unwrap().suite()),
        ))
    };
    const BOTH: &str = "TLSv1.2,TLSv1.3";
    assert_eq!(agree("TLSv1.2", "").unwrap().0, ProtocolVersion::TLSv1_2);
    assert_eq!(agree(BOTH, "TLS_CHACHA20_POLY1305_SHA256"), Ok((ProtocolVersion::TLSv1_3, 0x1303)));
    let older = "TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    assert_eq!(agree(BOTH, older), Ok((ProtocolVersion::TLSv1_2, 0xc02b)));
    assert!(agree("TLSv1.3", older).unwrap_err().contains("choose from TLS_AES_256_GCM_SHA384"));
    assert!(agree(BOTH, "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256").unwrap_err().contains("with this key"));
    assert!(agree(BOTH, "ECDHE-ECDSA-AES128-GCM-SHA256").unwrap_err().contains("not IANA's name"));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn peers_check_each_others_names() {
    let ca = Ca::new();
    let broker = |ca: &Ca, host: &str, allowed: &[&str]| {
        let allowed_names = allowed.iter().map(|&name| name.to_owned()).collect();
        let settings =
            PeerTls { is_required: true, keystore: ca.keystore(host, 9), truststore: ca.1.clone(), allowed_names };
        peer(&settings).unwrap()
    };
    let (a, b) = (broker(&ca, "a", &["A", "0:0::1"]), broker(&ca, "::1", &["a"]));
    assert_eq!(handshake(&a.client, "::1", &b.server).unwrap().protocol_version(), Some(ProtocolVersion::TLSv1_3));
    assert!(handshake(&a.client, "a", &b.server).is_err(), "the dialer checks the host");
    let stranger = broker(&ca, "c", &[]);
    assert!(handshake(&stranger.client, "a", &a.server).unwrap_err().contains("peer.ssl.allowed.names"));
    assert!(handshake(&a.client, "c", &stranger.server).unwrap_err().contains("peer.ssl.allowed.names"));
    assert!(handshake(&client(Some(&ca.1), None, true).unwrap(), "c", &stranger.server).is_err());
    let foreign = client(Some(&ca.1), Some(&Ca::new().keystore("a", 9)), true).unwrap();
    assert!(handshake(&foreign, "a", &a.server).is_err());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn certificates_that_do_not_suit_peers_are_recognised() {
    let files = Files::made_by(
        "openssl req -x509 -key leaf.key -subj /CN=web -addext extendedKeyUsage=serverAuth -out web.pem",
    );
    for (words, why) in [("web.pem key=leaf.key", "serverAuth,clientAuth"), ("root.pem key=root.key", "subjectAltName")]
    {
        let (keystore, truststore) = (files.keystore(words), files.truststore("root.pem"));
        let error = peer(&PeerTls { is_required: true, keystore, truststore, allowed_names: Vec::new() }).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
