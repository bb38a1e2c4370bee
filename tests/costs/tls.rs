//! Bounds the copies of a byte that is sent over TLS. rustls makes two: into its record, and out of it.

use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::BytesMut;
use futures_util::future::join;
use net::stream::{Net, ReadHalf, WriteHalf, tls};
use runtime::{Rt, Urgency};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::counters;

/// Fits into an empty socket, so that no write has to wait.
const BATCH_BYTES: usize = 64 << 10;

#[allow(deprecated, reason = "the broker uses ring too")]
async fn connected_pair() -> (ReadHalf, WriteHalf) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let (certificate, mut roots) = (made.cert.der().clone(), RootCertStore::empty());
    roots.add(certificate.clone()).expect("it is valid");
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).expect("it is valid");
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let server = ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let server = server.and_then(|server| server.with_no_client_auth().with_single_cert(vec![certificate], key));
    let server = Arc::new(server.expect("the key fits"));
    let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let client = Arc::new(client.expect("it has some").with_root_certificates(roots).with_no_client_auth());
    let listener = Net::Ring.listen((Ipv4Addr::LOCALHOST, 0).into(), 1).expect("a free port");
    let connecting = async {
        let halves = Net::Ring.connect(listener.local_address()).await?;
        tls::connect(&Rt::Ring, halves, client, "localhost", Urgency::Client).await
    };
    let accepting =
        async { tls::accept(&Rt::Ring, listener.accept().await?.bind()?, server, Urgency::Client, async |_| ()).await };
    let (connected, accepted) = join(connecting, accepting).await;
    (connected.expect("it connects").0, accepted.expect("it accepts").1)
}

#[test]
fn followers_and_consumers_get_large_batches_without_a_copy_before_encryption() {
    counters::exempt_this_thread();
    let memory = vec![7; BATCH_BYTES + (8 << 10)];
    // A batch at an ordinary position in its page.
    let batch = &memory[memory.as_ptr().align_offset(4 << 10) + 1_000..][..BATCH_BYTES];
    reactor::block_on(async {
        let (mut read, mut write) = connected_pair().await;
        write.set_buffers(4 * BATCH_BYTES as i32, -1);
        for receiver in ["follower", "consumer"] {
            let before = counters::copied_by_this_thread();
            let written = if receiver == "follower" {
                let unsent = write.begin_write(&[batch]).expect("it is open");
                write.finish_write(unsent).await
            } else {
                write.write_all_vectored(&[batch]).await
            };
            written.expect("it is open");
            let copies = (counters::copied_by_this_thread() - before) as f64 / BATCH_BYTES as f64;
            println!("TLS to a {receiver}: {copies:.2} copies");
            assert!((1.0..2.05).contains(&copies), "{copies} copies for a {receiver}");
            let mut received = BytesMut::with_capacity(BATCH_BYTES);
            while received.len() < BATCH_BYTES {
                assert!(read.read_buf(&mut received).await.expect("it is open") > 0);
            }
        }
    });
}
