//! The S3 client, against servers that fail.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use futures_lite::future::{block_on, poll_once};
use remote_store::{Options, RealStore, Store, StoreError};

fn open(listener: &TcpListener, changed: &[(&str, &str)]) -> Result<Store, StoreError> {
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let usual = [
        ("AWS_ENDPOINT", endpoint.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "hush-id"),
        ("AWS_SECRET_ACCESS_KEY", "hush-secret"),
    ];
    let variables = usual.iter().chain(changed).map(|&(name, value)| (name.into(), value.into())).collect();
    let options = Options { variables, retries_max: 0, ..Options::from_environment() };
    RealStore::open(&"s3://bucket/path".parse().unwrap(), &options).map(Store::Real)
}

#[test]
fn each_refusal_has_its_remedy_and_no_credential() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let store = open(&listener, &[]).unwrap();
    for (status, body, remedy) in [
        (404, "<Code>NoSuchKey</Code>", "has no object"),
        (404, "<Code>NoSuchBucket</Code>", "create the bucket"),
        (404, "<html>no route</html>", "AWS_ENDPOINT"),
        (403, "<Code>InvalidAccessKeyId</Code><Message>hush-id?</Message><Token>hush</Token>", "AWS_SECRET_ACCESS_KEY"),
        (301, "", "AWS_REGION"),
    ] {
        let mut request = Box::pin(store.get("a", 1));
        assert!(block_on(poll_once(&mut request)).is_none());
        let mut stream = listener.accept().unwrap().0;
        assert!(stream.read(&mut [0; 8192]).unwrap() > 0);
        let answer =
            format!("HTTP/1.1 {status} No\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).unwrap();
        let error = block_on(request).unwrap_err();
        assert!(error.to_string().contains(remedy) && !error.to_string().contains("hush"), "{error}");
        assert_eq!(error.is_not_found(), body.contains("NoSuchKey"));
    }
    for (variable, remedy) in
        [(("AWS_ALLOW_HTTP", "false"), "AWS_ALLOW_HTTP=true"), (("AWS_ACCESS_KEY_ID", "a\n"), "line break")]
    {
        assert!(open(&listener, &[variable]).err().unwrap().to_string().contains(remedy));
    }
}

#[test]
fn a_dropped_request_closes_its_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let store = open(&listener, &[]).unwrap();
    let mut request = Box::pin(store.get("a", 1));
    assert!(block_on(poll_once(&mut request)).is_none());
    let mut stream = listener.accept().unwrap().0;
    assert!(stream.read(&mut [0; 8192]).unwrap() > 0);
    drop(request);
    // Shorter than the store's own time limit.
    stream.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
}
