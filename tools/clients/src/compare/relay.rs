//! A TCP proxy between the clients and a broker, which counts the requests and bytes of each Kafka API.
//!
//! Why a proxy counts: the metrics of different brokers and clients count in different ways, and cannot be compared.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

/// The traffic of each Kafka API, by its API key.
pub(super) type Traffic = BTreeMap<i16, ApiTraffic>;

/// The totals of the requests and responses of one Kafka API.
#[derive(Clone, Copy, Default)]
pub(super) struct ApiTraffic {
    pub requests: u64,
    /// The bytes of the requests and of their responses.
    pub bytes: u64,
    /// The sum of the times from a request to its response.
    pub waited: Duration,
}

pub(super) struct Relay {
    pub address: String,
    traffic: Arc<Mutex<Traffic>>,
}

impl Relay {
    /// Starts a proxy on a free port for the broker at `broker_port`. The proxy runs until this process ends.
    pub(super) fn start(broker_port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let relay = Self { address: listener.local_addr()?.to_string(), traffic: Arc::default() };
        let traffic = Arc::clone(&relay.traffic);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let traffic = Arc::clone(&traffic);
                thread::spawn(move || serve(&client, broker_port, &traffic));
            }
        });
        Ok(relay)
    }

    /// Returns the traffic since the previous call, and resets the counts.
    pub(super) fn take(&self) -> Traffic {
        std::mem::take(&mut lock(&self.traffic))
    }
}

fn serve(client: &TcpStream, broker_port: u16, traffic: &Mutex<Traffic>) -> io::Result<()> {
    let broker = TcpStream::connect((Ipv4Addr::LOCALHOST, broker_port))?;
    let by_correlation_id = Mutex::new(HashMap::new());
    let on_request = |request: &[u8]| {
        let api_key = i16::from_be_bytes([request[0], request[1]]);
        lock(&by_correlation_id).insert(request[4..8].to_vec(), (api_key, Instant::now()));
        let mut traffic = lock(traffic);
        let calls = traffic.entry(api_key).or_default();
        calls.requests += 1;
        calls.bytes += request.len() as u64;
    };
    let on_response = |response: &[u8]| {
        if let Some((api_key, sent)) = lock(&by_correlation_id).remove(&response[..4]) {
            lock(traffic).entry(api_key).and_modify(|calls| {
                calls.bytes += response.len() as u64;
                calls.waited += sent.elapsed();
            });
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| pass_frames(client, &broker, on_request).or_else(|_| broker.shutdown(Shutdown::Both)));
        pass_frames(&broker, client, on_response).or_else(|_| client.shutdown(Shutdown::Both))
    })
}

/// Copies Kafka frames from one connection to the other until either ends. `observe` gets each frame without its
/// length prefix.
fn pass_frames(mut from: &TcpStream, mut to: &TcpStream, observe: impl Fn(&[u8])) -> io::Result<()> {
    to.set_nodelay(true)?;
    loop {
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        let mut frame = vec![0; harness::wire::frame_length(length)?];
        from.read_exact(&mut frame)?;
        observe(&frame);
        to.write_all(&[&length[..], &frame].concat())?;
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("the clients and brokers send whole headers")
}
