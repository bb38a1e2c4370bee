//! Tests of TLS streams, on real sockets unless a test says otherwise.

use std::net::Ipv4Addr;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use futures_util::future::{Either, join, select};
use runtime::{Rt, Urgency};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::*;
use crate::frame::FrameReader;
use crate::stream::Net;
use crate::stream::sim::{SimNet, SimNetOptions};

type Halves = (ReadHalf, WriteHalf);

/// Both sides present and trust one self-signed certificate for `localhost`.
struct Configs {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    certificate: CertificateDer<'static>,
}

impl Configs {
    #[allow(deprecated, reason = "the broker uses ring too")]
    fn new(version: &'static SupportedProtocolVersion) -> Configs {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let certificate = made.cert.der().clone();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        let (provider, mut roots) = (Arc::new(rustls::crypto::ring::default_provider()), RootCertStore::empty());
        roots.add(certificate.clone()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone().into(), provider.clone());
        let server = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]).unwrap();
        let server = server.with_client_cert_verifier(verifier.build().unwrap());
        let server = server.with_single_cert(vec![certificate.clone()], key.clone_key()).unwrap();
        let client = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
        let client =
            client.with_root_certificates(roots).with_client_auth_cert(vec![certificate.clone()], key).unwrap();
        Configs { server: server.into(), client: client.into(), certificate }
    }

    async fn accept(&self, halves: Halves) -> io::Result<Halves> {
        let (read, write, certificate) =
            accept(&Rt::Ring, halves, self.server.clone(), Urgency::Client, async |_| ()).await?;
        assert_eq!(certificate.as_ref(), Some(&self.certificate));
        Ok((read, write))
    }

    async fn connect(&self, halves: Halves, host: &str) -> io::Result<Halves> {
        connect(&Rt::Ring, halves, self.client.clone(), host, Urgency::Client).await
    }

    async fn secure(&self, (client, server): (Halves, Halves)) -> (Halves, Halves) {
        let (client, server) = join(self.connect(client, "localhost"), self.accept(server)).await;
        (client.unwrap(), server.unwrap())
    }
}

/// Returns (connecting side, accepting side).
async fn plain_pair(net: &Net, port: u16) -> (Halves, Halves) {
    let listener = net.listen((Ipv4Addr::LOCALHOST, port).into(), 1).unwrap();
    let (connected, accepted) = join(net.connect(listener.local_address()), listener.accept()).await;
    (connected.unwrap(), accepted.unwrap().bind().unwrap())
}

async fn pair() -> (Halves, Halves) {
    Configs::new(&TLS13).secure(plain_pair(&Net::Ring, 0).await).await
}

/// A connection whose bytes from the client pass `change`, one at a time. The receiver gets its turn after each byte.
async fn relayed_pair(change: impl Fn(u8) -> u8 + 'static) -> (Halves, Halves) {
    async fn relay(mut from: ReadHalf, mut to: WriteHalf, change: impl Fn(u8) -> u8) {
        while let [byte] = read_up_to(&mut from, 1).await[..]
            && to.write_all_vectored(&[&[change(byte)]]).await.is_ok()
        {
            reactor::poll_io().await;
        }
        to.shutdown();
    }
    let ((client, near), (far, server)) = (plain_pair(&Net::Ring, 0).await, plain_pair(&Net::Ring, 0).await);
    Rt::Ring.spawn(relay(near.0, far.1, change));
    Rt::Ring.spawn(relay(far.0, near.1, |byte| byte));
    (client, server)
}

/// Reads until the stream ends or fails, but at most `bytes`.
async fn read_up_to(half: &mut ReadHalf, bytes: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(bytes);
    while buffer.len() < bytes && half.read_buf(&mut buffer).await.is_ok_and(|bytes| bytes > 0) {}
    buffer
}

async fn transfer(write: &mut WriteHalf, read: &mut ReadHalf, slices: &[&[u8]]) {
    let whole = slices.concat();
    let (written, got) = join(write.write_all_vectored(slices), read_up_to(read, whole.len())).await;
    written.unwrap();
    assert!(got == whole);
}

fn pattern(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|index| (index % 251) as u8).collect()
}

fn shared(half: &WriteHalf) -> &Shared {
    let WriteSide::Tls(half) = &half.0 else { panic!("no TLS") };
    &half.shared
}

fn alert_of(error: &io::Error) -> Option<AlertDescription> {
    let tls = match HandshakeError::of(error) {
        Some(HandshakeError::Tls(error)) => error,
        _ => error.get_ref()?.downcast_ref()?,
    };
    if let rustls::Error::AlertReceived(alert) = tls { Some(*alert) } else { None }
}

#[test]
fn slices_of_any_size_arrive_in_order_and_leave_no_buffer_behind() {
    let data = pattern(6_000_000);
    for version in [&TLS12, &TLS13] {
        reactor::block_on(async {
            let (mut client, mut server) = Configs::new(version).secure(plain_pair(&Net::Ring, 0).await).await;
            for size in [7, 3001, RECORD_BYTES - 1, RECORD_BYTES, RECORD_BYTES + 1, 200_000, data.len()] {
                let slices: Vec<&[u8]> = data.chunks(size).take(40).flat_map(|slice| [&[], slice]).collect();
                transfer(&mut client.1, &mut server.0, &slices).await;
                transfer(&mut server.1, &mut client.0, &slices).await;
            }
            assert_eq!(shared(&server.1).session.borrow().buffer_bytes(), 0);
        });
    }
}

#[test]
fn a_reader_that_awaits_large_frames_gets_their_last_bytes_and_the_small_frames_between() {
    reactor::block_on(async {
        let ((_, mut write), (read, _write)) = pair().await;
        let mut frames = crate::frame::FrameReader::new(read, 1 << 20);
        for bytes in [1 << 20, 1, RECORD_BYTES + 1, 300_000, 2 * RECORD_BYTES - 4, 5] {
            let frame = [&(bytes as u32).to_be_bytes()[..], &pattern(bytes)].concat();
            let sending = async {
                for piece in frame.chunks(10_000) {
                    write.write_all_vectored(&[piece]).await.expect("it is open");
                    reactor::sleep(std::time::Duration::from_micros(200)).await;
                }
            };
            let receiving = async {
                assert_eq!(frames.next_length().await.expect("it is open"), Some(bytes));
                frames.body(bytes).await.expect("it is open")
            };
            assert!(join(sending, receiving).await.1 == frame[4..]);
        }
    });
}

#[test]
fn a_write_that_the_socket_takes_only_in_part_is_finished_from_a_copy() {
    let data = pattern(500_000);
    reactor::block_on(async {
        for ((_read, mut write), (mut read, _write)) in [plain_pair(&Net::Ring, 0).await, pair().await] {
            let mut count = 0;
            let unsent = loop {
                let unsent = write.begin_write(&[&data[..1000], &[], &data[1000..]]).unwrap();
                count += 1;
                if !unsent.0.is_empty() {
                    break unsent;
                }
                write.finish_write(unsent).await.unwrap();
            };
            let (finished, got) = join(write.finish_write(unsent), read_up_to(&mut read, count * data.len())).await;
            finished.unwrap();
            assert!(got == data.repeat(count));
            transfer(&mut write, &mut read, &[b"it goes on"]).await;
        }
    });
}

#[test]
fn small_slices_are_gathered_into_full_records() {
    reactor::block_on(async {
        let ((_read, mut write), (read, _write)) = pair().await;
        let ReadSide::Tls(TlsRead { transport, shared: _shared }) = read.0 else { panic!("no TLS") };
        let data = pattern(3 * RECORD_BYTES);
        write.write_all_vectored(&data.chunks(100).collect::<Vec<_>>()).await.unwrap();
        write.shutdown();
        let records = read_up_to(&mut ReadHalf(ReadSide::Plain(transport)), 2 * data.len()).await;
        // TLS 1.3 adds 22 bytes to each record. The fourth is close_notify, of two bytes.
        assert_eq!(records.len(), data.len() + 2 + 4 * 22);
    });
}

#[test]
fn a_stream_that_is_split_at_every_byte_survives_dropped_reads() {
    for version in [&TLS12, &TLS13] {
        reactor::block_on(async {
            let (mut client, mut server) = Configs::new(version).secure(relayed_pair(|byte| byte).await).await;
            let data = pattern(600);
            for record in data.chunks(200) {
                client.1.write_all_vectored(&[record]).await.unwrap();
            }
            let (mut got, mut dropped) = (BytesMut::with_capacity(data.len()), 0);
            while got.len() < data.len() {
                match select(pin!(server.0.read_buf(&mut got)), pin!(reactor::poll_io())).await {
                    Either::Left((bytes, _)) => assert_eq!(bytes.unwrap(), 200),
                    Either::Right(_) => dropped += 1,
                }
            }
            assert!(got == data && dropped > 0);
            transfer(&mut server.1, &mut client.0, &[&data]).await;
        });
    }
}

#[test]
fn tls_runs_over_a_simulated_network_that_splits_reads_and_writes() {
    reactor::block_on(async {
        let options = SimNetOptions { refused_one_in: 0, pieces_one_in: 1, window_bytes: 5_000, ..Default::default() };
        let network = SimNet::new(1, options);
        let net = network.host(Ipv4Addr::LOCALHOST.into());
        let clock = async {
            loop {
                network.next_due().into_iter().for_each(|due| network.run_due(due));
                reactor::poll_io().await;
            }
        };
        let test = async {
            let (mut client, server) = Configs::new(&TLS13).secure(plain_pair(&net, 9093).await).await;
            let mut server = Accepted::unbind(server.0, server.1).unwrap().bind().unwrap();
            transfer(&mut client.1, &mut server.0, &[&pattern(300_000)]).await;
            drop(client);
            assert_eq!(server.0.read_buf(&mut BytesMut::with_capacity(1)).await.unwrap(), 0);
        };
        select(pin!(test), pin!(clock)).await;
    });
}

#[test]
fn both_sides_may_change_keys_between_writes() {
    reactor::block_on(async {
        let (mut one, mut other) = pair().await;
        for round in 0..40 {
            shared(&one.1).session.borrow_mut().update_keys();
            transfer(&mut one.1, &mut other.0, &[&pattern(1 + round * 5_000)]).await;
            transfer(&mut other.1, &mut one.0, &[&pattern(1 + round * 5_000)]).await;
            std::mem::swap(&mut one, &mut other);
        }
    });
}

#[test]
fn decrypted_bytes_count_as_available_and_move_to_another_executor() {
    reactor::block_on(async {
        let (mut client, (mut read, write)) = pair().await;
        client.1.write_all_vectored(&[b"hello and more"]).await.unwrap();
        assert_eq!(&read_up_to(&mut read, 5).await[..], b"hello");
        assert!(!read.is_drained());
        let accepted = Accepted::unbind(read, write).unwrap();
        let other = std::thread::spawn(|| {
            reactor::block_on(async {
                let (mut read, mut write) = accepted.bind().unwrap();
                let rest = read_up_to(&mut read, 9).await;
                assert!(read.is_tls());
                write.write_all_vectored(&[&rest]).await.unwrap();
                assert_eq!(&read_up_to(&mut read, 4).await[..], b"last");
                assert!(read.is_drained());
            });
        });
        assert_eq!(&read_up_to(&mut client.0, 9).await[..], b" and more");
        client.1.write_all_vectored(&[b"last"]).await.unwrap();
        other.join().unwrap();
    });
}

#[test]
fn a_stream_ends_normally_with_or_without_close_notify() {
    reactor::block_on(async {
        for notifies in [true, false] {
            let (mut client, (read, mut write)) = pair().await;
            write.write_all_vectored(&[b"\0\0\0\x01x"]).await.unwrap();
            shared(&write).may_send.set(notifies);
            drop(write);
            transfer(&mut client.1, &mut { read }, &[b"one half keeps it open"]).await;
            let mut frames = FrameReader::new(client.0, 1);
            assert_eq!(frames.next_length().await.unwrap(), Some(1));
            assert_eq!(&frames.body(1).await.unwrap()[..], b"x");
            assert_eq!(frames.next_length().await.unwrap(), None);
        }
    });
}

#[test]
fn a_damaged_record_is_an_error_and_the_peer_gets_the_alert() {
    reactor::block_on(async {
        let mask = Rc::new(Cell::new(0));
        let next_mask = mask.clone();
        // The damage misses the header, which has five bytes.
        let change = move |byte| byte ^ u8::from(next_mask.replace(next_mask.get() >> 1) == 1);
        let (mut client, mut server) = Configs::new(&TLS13).secure(relayed_pair(change).await).await;
        mask.set(1 << 7);
        client.1.write_all_vectored(&[b"some data"]).await.unwrap();
        let mut buffer = BytesMut::with_capacity(64);
        assert_eq!(server.0.read_buf(&mut buffer).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        drop(server);
        assert_eq!(alert_of(&client.0.read_buf(&mut buffer).await.unwrap_err()), Some(AlertDescription::BadRecordMac));
        assert!(buffer.is_empty());
    });
}

#[test]
fn a_failed_handshake_sends_its_alert() {
    reactor::block_on(async {
        let configs = Configs::new(&TLS13);
        let (client, server) = plain_pair(&Net::Ring, 0).await;
        let (client, server) = join(configs.connect(client, "elsewhere"), configs.accept(server)).await;
        assert!(client.err().unwrap().to_string().contains("not valid for name \"elsewhere\""));
        assert_eq!(alert_of(&server.err().unwrap()), Some(AlertDescription::BadCertificate));

        let (client, server) = plain_pair(&Net::Ring, 0).await;
        let (client, _) = join(Configs::new(&TLS12).connect(client, "localhost"), configs.accept(server)).await;
        assert_eq!(alert_of(&client.err().unwrap()), Some(AlertDescription::ProtocolVersion));
    });
}

#[test]
fn plain_text_and_silence_have_errors_of_their_own() {
    reactor::block_on(async {
        let configs = Configs::new(&TLS13);
        for (sent, offered, expected) in [
            (&b"\0\0\0\x20"[..], Some(false), "sent plain text where TLS is expected"),
            (b"\x16\x03", Some(true), "during the TLS handshake"),
            (b"", None, "before it sent anything"),
        ] {
            let (mut client, mut server) = plain_pair(&Net::Ring, 0).await;
            client.1.write_all_vectored(&[sent]).await.unwrap();
            client.1.shutdown();
            assert_eq!(is_offered(&mut server.0).await.unwrap(), offered);
            let error = configs.accept(server).await.err().unwrap();
            assert!(HandshakeError::of(&error).is_some() && error.to_string().contains(expected), "{error}");
        }
    });
}
