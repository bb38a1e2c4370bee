//! An S3 server in the test's own memory, which notes every request. It checks no signatures.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use super::{BUCKET, Options, SECRET, with_endpoint};

/// The length of a page of Amazon's listings.
const PAGE_KEYS: usize = 1000;

pub(crate) struct Mock {
    port: u16,
    bucket: Arc<Mutex<Bucket>>,
}

#[derive(Default)]
pub(crate) struct Bucket {
    pub objects: BTreeMap<String, Object>,
    pub requests: Vec<Request>,
    /// Whether the parts of uploads are acknowledged without being kept.
    pub discards_parts: bool,
}

/// Makes an object's bytes, so that a test need not hold those that are never read.
pub(crate) type Object = Box<dyn Fn() -> Vec<u8> + Send>;

#[derive(Debug)]
pub(crate) struct Request {
    pub verb: Verb,
    /// The prefix of a listing, or the first key of a deletion.
    pub key: String,
    pub body_bytes: u64,
    pub at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    Put,
    Delete,
    /// With a delimiter.
    ListChildren,
    ListAll,
}

impl Mock {
    pub(crate) fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let mock = Mock { port: listener.local_addr().expect("it is bound").port(), bucket: Arc::default() };
        let bucket = Arc::downgrade(&mock.bucket);
        std::thread::spawn(move || {
            for (stream, bucket) in listener.incoming().map_while(|stream| stream.ok().zip(bucket.upgrade())) {
                std::thread::spawn(move || serve(&stream, &bucket));
            }
        });
        mock
    }

    pub(crate) fn attach(&self, options: Options) -> Options {
        with_endpoint(options, self.port, SECRET).arguments(&["--remote-storage", &format!("s3://{BUCKET}")])
    }

    pub(crate) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        lock(&self.bucket)
    }

    /// The requests that arrive during `work`.
    pub(crate) fn requests_during(&self, work: impl FnOnce()) -> Vec<Request> {
        self.bucket().requests.clear();
        work();
        std::mem::take(&mut self.bucket().requests)
    }
}

fn lock(bucket: &Mutex<Bucket>) -> MutexGuard<'_, Bucket> {
    bucket.lock().expect("no thread has panicked")
}

fn serve(mut stream: &TcpStream, bucket: &Mutex<Bucket>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::with_capacity(256 << 10, stream);
    loop {
        let (mut head, mut body) = (String::new(), Vec::new());
        while reader.read_line(&mut head)? > 2 {}
        let [method, target, ..] = Vec::from_iter(head.split(' '))[..] else { return Ok(()) };
        let header = |name| head.lines().find_map(|line| line.strip_prefix(name));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = BTreeMap::from_iter(url::form_urlencoded::parse(query.as_bytes()));
        let (at, key) = (Instant::now(), path.splitn(3, '/').nth(2).unwrap_or(""));
        let body_bytes = header("content-length: ").map_or(0, |text| text.parse().expect("a number"));
        let mut rest = (&mut reader).take(body_bytes);
        if key.contains(".upload/") && !key.ends_with("/index") && lock(bucket).discards_parts {
            while let bytes @ 1.. = rest.fill_buf()?.len() {
                rest.consume(bytes);
            }
        }
        rest.read_to_end(&mut body)?;
        if rest.limit() > 0 {
            return Ok(());
        }

        let (mut bucket, ok) = (lock(bucket), |text: String| ("200 OK".to_owned(), text.into_bytes()));
        let (verb, key, (status, answer)) = match method {
            "PUT" => {
                bucket.objects.insert(key.to_owned(), Box::new(move || body.clone()));
                (Verb::Put, key, ok(String::new()))
            }
            "POST" => {
                let keys = str::from_utf8(&body).expect("XML").split("<Key>").skip(1);
                let keys = Vec::from_iter(keys.filter_map(|rest| rest.split('<').next()));
                (Verb::Delete, keys[0], ok(bucket.delete(&keys)))
            }
            "GET" if key.is_empty() => {
                let prefix = query.get("prefix").map_or("", |it| it);
                let verb = if query.contains_key("delimiter") { Verb::ListChildren } else { Verb::ListAll };
                (verb, prefix, ok(bucket.list(verb, prefix, query.get("continuation-token").map_or(prefix, |it| it))))
            }
            "GET" => (Verb::Get, key, bucket.get(key, header("range: bytes="))),
            _ => panic!("the mock lacks {method}"),
        };
        bucket.requests.push(Request { verb, key: key.to_owned(), body_bytes, at });
        drop(bucket);
        let head = format!("HTTP/1.1 {status}\r\nETag: 1\r\nContent-Length: {}\r\n\r\n", answer.len());
        stream.write_all(&[head.into_bytes(), answer].concat())?;
    }
}

impl Bucket {
    pub(crate) fn keys<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a String> {
        self.objects.range(prefix.to_owned()..).map(|(key, _)| key).take_while(move |key| key.starts_with(prefix))
    }

    /// Returns the status with its headers, and the body.
    fn get(&self, key: &str, range: Option<&str>) -> (String, Vec<u8>) {
        let Some(bytes) = self.objects.get(key).map(|object| object()) else {
            return ("404 Not Found".into(), "<Error><Code>NoSuchKey</Code></Error>".into());
        };
        let Some((first, last)) = range.and_then(|it| it.split_once('-')) else { return ("200 OK".into(), bytes) };
        let [first, last] = [first, last].map(|text| text.parse::<usize>().expect("a position"));
        match bytes.get(first..=last) {
            Some(some) => (format!("206 Partial\r\nContent-Range: bytes {first}-{last}/{}", bytes.len()), some.into()),
            None => ("416 Bad Range".into(), "<Error><Code>InvalidRange</Code></Error>".into()),
        }
    }

    fn delete(&mut self, keys: &[&str]) -> String {
        keys.iter().for_each(|key| _ = self.objects.remove(*key));
        let deleted = keys.iter().map(|key| format!("<Deleted><Key>{key}</Key></Deleted>"));
        format!("<DeleteResult>{}</DeleteResult>", Vec::from_iter(deleted).concat())
    }

    fn list(&self, verb: Verb, prefix: &str, from: &str) -> String {
        const REST: &str = "<Size>0</Size><LastModified>2020-01-01T00:00:00Z</LastModified>";
        let (mut objects, mut folders, mut from, mut next) = (Vec::new(), Vec::new(), from.to_owned(), String::new());
        while let Some((key, _)) = self.objects.range(from..).next().filter(|(key, _)| key.starts_with(prefix)) {
            if objects.len() + folders.len() == PAGE_KEYS {
                next = format!("<NextContinuationToken>{key}</NextContinuationToken>");
                break;
            }
            if let Some((child, _)) = key[prefix.len()..].split_once('/').filter(|_| verb == Verb::ListChildren) {
                folders.push(format!("<CommonPrefixes><Prefix>{prefix}{child}/</Prefix></CommonPrefixes>"));
                from = format!("{prefix}{child}/{}", char::MAX);
            } else {
                objects.push(format!("<Contents><Key>{key}</Key>{REST}</Contents>"));
                from = format!("{key}\0");
            }
        }
        format!("<ListBucketResult>{}{}{next}</ListBucketResult>", objects.concat(), folders.concat())
    }
}
