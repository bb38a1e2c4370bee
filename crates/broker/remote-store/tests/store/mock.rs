//! An HTTP server whose answers a test writes.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use remote_store::{Options, RealStore, Store, StoreError};

pub(crate) const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "hush-id"), ("AWS_SECRET_ACCESS_KEY", "hush-secret")];
pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// A request, which is the only one on its connection.
pub(crate) struct Call {
    pub(crate) head: String,
    pub(crate) stream: BufReader<TcpStream>,
}

impl Call {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Reads the body, and returns how many bytes arrived.
    pub(crate) fn drain(&mut self) -> usize {
        let length = self.header("content-length").map_or(0, |text| text.parse().unwrap());
        let mut body = Vec::new();
        _ = (&mut self.stream).take(length).read_to_end(&mut body);
        body.len()
    }

    /// Waits until the client closes the connection.
    pub(crate) fn hang(&mut self) {
        _ = io::copy(&mut self.stream, &mut io::sink());
    }

    pub(crate) fn write(&mut self, text: &str) {
        _ = self.stream.get_mut().write_all(text.as_bytes());
    }

    pub(crate) fn begin(&mut self, status: u16, headers: &str, length: usize) {
        self.write(&format!("HTTP/1.1 {status} X\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n"));
    }

    pub(crate) fn answer(&mut self, status: u16, body: &str) {
        self.begin(status, "ETag: 1\r\n", body.len());
        self.write(body);
    }
}

pub(crate) fn listen(handle: impl Fn(Call) + Send + Sync + 'static) -> SocketAddr {
    let (listener, handle) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(handle));
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok).map(BufReader::new) {
            let handle = handle.clone();
            thread::spawn(move || {
                let mut head = String::new();
                while stream.read_line(&mut head).is_ok_and(|bytes| bytes > 2) {}
                handle(Call { head, stream });
            });
        }
    });
    address
}

/// The server also stands in for the machine's metadata service, so that no test can reach the real one.
pub(crate) fn open(address: SocketAddr, limit: Duration, more: &[(&str, &str)]) -> Result<RealStore, StoreError> {
    let url = format!("http://{address}");
    let usual = [("AWS_ENDPOINT", url.as_str()), ("AWS_METADATA_ENDPOINT", &url), ("AWS_ALLOW_HTTP", "true")];
    let variables = usual.iter().chain(more).map(|&(name, value)| (name.into(), value.into())).collect();
    RealStore::open(&"s3://bucket/path".parse().unwrap(), &Options { variables, limit, ..Options::from_environment() })
}

pub(crate) fn serve(limit: Duration, handle: impl Fn(Call) + Send + Sync + 'static) -> Store {
    Store::Real(open(listen(handle), limit, &KEYS).unwrap())
}
