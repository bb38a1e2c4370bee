//! Damaged files never cause a panic. `PROPTEST_CASES` makes a run longer.

use auth::settings::Secret;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, TestRunner};
use webpki::KeyUsage;

use super::{Files, now_ms};
use crate::chain::Chain;
use crate::contents::{Contents, Password, Passwords};
use crate::error::Origin;
use crate::identity::Identity;
use crate::trust::Trusted;

/// Overwrites, inserts and removes bytes of `sample`, and reads the result as far as it goes.
pub(super) fn mutate(sample: &[u8], key_password: &str) {
    let secret = Secret::new(key_password);
    // Without the store's password no checksum stops a damaged store early.
    let password = |value| Password { setting: String::new(), value };
    let passwords = Passwords { store: password(None), key: Some(password(Some(&secret))) };
    let origin = Origin::inline(String::new());
    let read = |bytes: &[u8]| {
        crate::subject(&bytes.into());
        // Anyone who connects can send these.
        if let Ok(chain) = Chain::presented(&bytes.into(), &[bytes.into()]) {
            chain.is_for("localhost");
            chain.verify(&Trusted::default(), KeyUsage::client_auth(), now_ms()).unwrap_err();
        }
        let Contents { keys, certificates, .. } = Contents::parse(bytes, &passwords).ok()?;
        certificates.iter().for_each(|it| drop(it.name()));
        Some(!certificates.is_empty() && Identity::pair(&keys, &origin, &certificates, &origin).is_ok())
    };
    assert!(read(sample).is_some(), "the sample itself can be read");
    let byte = prop_oneof![any::<u8>(), Just(0), Just(0xff), Just(0x80), Just(b'-')];
    let config = Config { failure_persistence: None, ..Config::default() };
    let outcome = TestRunner::new(config).run(&vec((0..8, any::<Index>(), byte), 1..4), |edits| {
        let mut bytes = sample.to_vec();
        for (kind, index, byte) in edits {
            let at = index.index(bytes.len());
            match kind {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, byte),
                2 if at > 0 => drop(bytes.remove(at)),
                _ => bytes[at] = byte,
            }
        }
        read(&bytes);
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("{error}\n{}", sample.escape_ascii()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn damaged_pem_der_and_pkcs12_cause_no_panic() {
    let files = Files::made_by(
        r#"
        cat chain.pem leaf.key > all.pem
        openssl req -x509 -key leaf.key -subj '/DC=org/O=a, b+OU=c/CN= d /emailAddress=e@f' -outform DER -out certificate.der \
            -addext subjectAltName=DNS:a,IP:::1,URI:b:c,RID:1.2 -addext 'nameConstraints=permitted;DNS:a' \
            -addext keyUsage=keyCertSign -addext extendedKeyUsage=clientAuth -addext certificatePolicies=1.2.3 \
            -addext crlDistributionPoints=URI:d:e -addext nsCertType=client
        openssl pkcs8 -topk8 -in leaf.key -v1 PBE-SHA1-3DES -iter 1 -passout pass:hush -outform DER -out key.der
        openssl pkcs12 -export -in leaf.pem -inkey leaf.key -keypbe NONE -certpbe NONE -nomac -passout pass: -out open.p12"#,
    );
    for name in ["all.pem", "certificate.der", "key.der", "open.p12"] {
        mutate(&files.bytes(name), "hush");
    }
}
