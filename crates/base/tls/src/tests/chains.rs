//! Which certificates get in at a listener for clients, and at the peer port.

use std::sync::Arc;

use auth::settings::{ClientAuth, PeerTls, Tls};
use rustls::ServerConfig;
use webpki::KeyUsage;

use super::{Files, handshake, now_ms, server, tls};
use crate::chain::Chain;
use crate::identity::Identity;
use crate::trust::Trusted;
use crate::{FlawKind, Loader, check_client, client};

/// `sign NAME ISSUER EXTENSIONS OPTIONS..` writes `NAME.pem`, and `NAME` with the key and the whole chain. Without
/// extensions, OpenSSL before 3.2 writes version 1.
const SIGN: &str = r#"
    CA=basicConstraints=CA:TRUE LEAF='basicConstraints=CA:FALSE\nsubjectAltName=DNS:localhost'
    cp root.pem root.chain; cat middle.pem root.pem > middle.chain
    sign() {
        openssl req -new ${key:-$ec} -nodes -subj /CN=$1 -keyout $1.key -out request
        [ $1 = $2 ] && by="-key $1.key" || by="-CA $2.pem -CAkey $2.key"
        printf "$3" > extensions; touch $1.chain
        openssl x509 -req -in request $by ${3:+-extfile extensions} -out $1.pem "${@:4}"
        cat $1.pem $2.chain > chain; mv chain $1.chain; cat $1.key $1.chain > $1
    }
"#;

impl Files {
    fn signed(script: &str) -> Files {
        Files::made_by(&format!("{SIGN}{script}"))
    }

    fn mutual(&self, trusted: &str) -> Tls {
        Tls {
            client_auth: ClientAuth::Required(self.truststore(trusted)),
            ..tls(self.keystore("chain.pem key=leaf.key"))
        }
    }

    fn shows(&self, words: &str, to: &Arc<ServerConfig>) -> Result<(), String> {
        let dialer = client(Some(&self.truststore("root.pem")), Some(&self.keystore(words)), false).unwrap();
        handshake(&dialer, "localhost", to).map(drop)
    }

    fn checked(&self, name: &str) -> Result<String, String> {
        check_client(&self.file("flag", name).unwrap(), &self.truststore("trusted"), now_ms())
            .map(|client| client.subject)
            .map_err(|it| it.to_string())
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn certificates_as_people_make_them_get_in() {
    let files = Files::signed(
        r#"
        sign v1 middle; sign authority root $CA; sign pinned pinned $LEAF
        sign v1-root v1-root; openssl x509 -in v1-root.pem -text | grep -q 'Version: 1' || sign v1-root v1-root $CA
        sign below-v1 v1-root
        sign policies root "$CA\ncertificatePolicies=critical,1.2.3\ninhibitAnyPolicy=critical,0"
        sign policy policies certificatePolicies=critical,1.2.3
        sign any root extendedKeyUsage=critical,anyExtendedKeyUsage
        key=${ec/256/384} sign p384 root $CA -sha512; key=${ec/256/521} sign p521 p384 $CA -sha512
        sign below-p521 p521 $LEAF -sha256; openssl ec -in p521.key -out sec1.key
        cat root.pem v1-root.pem pinned.pem p521.pem > trusted"#,
    );
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let listener = server(&Tls { protocols: vec![protocol.into()], ..files.mutual("trusted") }).unwrap();
        for name in ["v1", "authority", "pinned", "below-v1", "policy", "any", "p521"] {
            assert_eq!(files.shows(name, &listener), Ok(()), "{name} with {protocol}");
        }
    }
    assert_eq!(files.checked("below-p521").unwrap(), "CN=below-p521");
    for words in ["v1", "p521.chain key=sec1.key"] {
        assert_eq!(files.shows("any", &server(&tls(files.keystore(words))).unwrap()), Ok(()), "a broker with {words}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_refused_certificate_has_its_cause_and_remedy() {
    let files = Files::signed(
        r#"
        sign shop shop $LEAF; sign keytool keytool subjectKeyIdentifier=hash; sign v1 root; sign pinned-v1 root
        sign no-usage root "$CA\nkeyUsage=digitalSignature"; sign flat flat $CA,pathlen:0; sign too-deep flat $CA
        key='-newkey rsa:1024' sign short short $CA; sign stranger stranger $CA
        sign narrow root "$CA\nnameConstraints=critical,permitted;DNS:example.com"
        sign usage usage keyUsage=keyCertSign
        for by in shop usage keytool v1 pinned-v1 no-usage too-deep short stranger narrow; do sign by-$by $by $LEAF; done
        sign sha1 root $LEAF -sha1; sign web root extendedKeyUsage=serverAuth; sign odd root 1.2.3=critical,ASN1:NULL
        cat root.pem shop.pem usage.pem keytool.pem pinned-v1.pem flat.pem short.pem > trusted"#,
    );
    let listener = server(&files.mutual("trusted")).unwrap();
    for (names, cause) in [
        ("by-shop by-shop.pem by-usage by-keytool by-v1 by-pinned-v1 by-no-usage", "is no CA"),
        ("by-too-deep", "path length"),
        ("by-short", "key of the chain is too weak"),
        ("by-stranger", "not from a trusted CA"),
        ("by-narrow", "name constraint"),
        ("sha1", "SHA-1"),
        ("web", "extended key usage"),
        ("odd", "critical extension"),
    ] {
        for name in names.split(' ') {
            let why = files.checked(name).expect_err(name);
            assert!(why.contains(cause) && why.contains("; "), "{name}: {why}");
            files.shows(&format!("{name} key={}.key", name.trim_end_matches(".pem")), &listener).expect_err(name);
        }
    }
    let doubts = Trusted::load(&files.truststore("trusted")).unwrap().doubts;
    assert!(matches!(&doubts[..], [a, b] if a.why.contains("CN=short") && b.why.contains("CN=usage")), "{doubts:?}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn no_byte_of_an_adapted_certificate_can_be_changed() {
    let files = Files::signed(r#"sign v1 root; sign v3 root "$CA\ncertificatePolicies=critical,1.2.3""#);
    let trusted = Trusted::load(&files.truststore("root.pem")).unwrap();
    let verify = |der: &[u8]| Chain::presented(&der.into(), &[])?.verify(&trusted, KeyUsage::client_auth(), now_ms());
    for name in ["v1", "v3"] {
        let mut der = Identity::load(&files.keystore(name)).unwrap().chain.leaf.der.to_vec();
        verify(&der).unwrap();
        for (at, bit) in (0..der.len()).flat_map(|at| [(at, 1), (at, 0x80)]) {
            der[at] ^= bit;
            assert!(verify(&der).is_err(), "byte {at} of {name}");
            der[at] ^= bit;
        }
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_clients_certificate_does_not_open_the_peer_port() {
    let files = Files::signed(
        "sign issuing middle $CA; sign other other $CA; sign broker root $LEAF; sign local issuing $LEAF
         sign shop issuing subjectAltName=DNS:shop",
    );
    let listen = |loader: &Loader, trusted| {
        loader.adopt(&loader.server("listener A", &files.mutual(trusted), None, now_ms()).unwrap());
    };
    let start = |of_clients, of_peers, own| {
        let (loader, keystore, truststore) = (Loader::default(), files.keystore(own), files.truststore(of_peers));
        listen(&loader, of_clients);
        let settings = PeerTls { is_required: true, keystore, truststore, allowed_names: Vec::new() };
        let loaded = loader.peer(&settings, "localhost", &[], now_ms()).unwrap();
        (loader.adopt(&loaded), Vec::from_iter(loaded.flaws.iter().map(|flaw| flaw.kind)), loader)
    };
    let is_a_clients = |outcome: Result<(), String>| outcome.is_err_and(|why| why.contains("listener A trusts it too"));

    let (peer, flaws, loader) = start("other.pem", "root.pem", "broker");
    assert!(flaws.is_empty() && files.shows("local", &peer.server).is_ok());
    listen(&loader, "issuing.pem");
    assert!(is_a_clients(files.shows("local", &peer.server)) && files.shows("broker", &peer.server).is_ok());
    let impostor = server(&tls(files.keystore("local"))).unwrap();
    assert!(is_a_clients(handshake(&peer.client, "localhost", &impostor).map(drop)));

    // The brokers have certificates like the clients'. In the second case the client leaves out its issuers.
    for (of_clients, of_peers, shop) in
        [("issuing.pem", "root.pem", "shop"), ("root.pem", "issuing.pem", "shop.pem key=shop.key")]
    {
        let (peer, flaws, _) = start(of_clients, of_peers, "local");
        assert_eq!(flaws, [FlawKind::AlsoClient]);
        assert!(is_a_clients(files.shows(shop, &peer.server)) && files.shows("local", &peer.server).is_ok());
    }
    assert_eq!(start("middle.pem", "root.pem", "broker").1, [FlawKind::SharedCa]);
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn an_expired_certificate_counts_only_up_to_the_leafs_issuer() {
    const DAY_MS: i64 = 86_400_000;
    let files = Files::signed("sign cross root $CA -days 2; sign ca cross $CA -days 4; sign own ca $LEAF -days 6");
    let on_day = |day: i64| {
        let loaded = Loader::default().server("", &tls(files.keystore("own")), None, now_ms() + day * DAY_MS).unwrap();
        ((loaded.expires_ms.unwrap() - now_ms() + DAY_MS / 2) / DAY_MS, loaded.flaws.first().map(|flaw| flaw.kind))
    };
    let (dates, doubt) = (Some(FlawKind::Dates), Some(FlawKind::Doubt));
    assert_eq!([-1, 1, 3, 5].map(on_day), [(2, dates), (2, None), (4, doubt), (4, dates)]);
}
