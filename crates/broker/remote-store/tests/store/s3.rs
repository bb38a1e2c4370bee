//! The S3 client's errors and credentials.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_lite::future::{block_on, poll_once};
use remote_store::{Store, StoreError};

use crate::mock::{self, KEYS, MINUTE, listen};

fn open(listener: &TcpListener, changed: &[(&str, &str)]) -> Result<Store, StoreError> {
    mock::open(listener.local_addr().unwrap(), MINUTE, &[&KEYS, changed].concat()).map(Store::Real)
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
    for (variable, remedy) in [
        (("AWS_ALLOW_HTTP", "false"), "AWS_ALLOW_HTTP=true"),
        (("AWS_ACCESS_KEY_ID", "hush\n"), "line break"),
        (("AWS_PROXY_URL", "socks5://user:hush@127.0.0.1:1"), "AWS_PROXY_URL is no HTTP proxy"),
    ] {
        let error = open(&listener, &[variable]).err().unwrap().to_string();
        assert!(error.contains(remedy) && !error.contains("hush"), "{error}");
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

#[test]
fn the_first_byte_tells_whether_a_bucket_is_versioned() {
    for (version, is_versioned) in
        [("", false), ("x-amz-version-id: null\r\n", false), ("x-amz-version-id: 7\r\n", true)]
    {
        let address = listen(move |mut call| {
            call.begin(206, &format!("{version}Content-Range: bytes 0-0/42\r\n"), 1);
            call.write("x");
        });
        let store = mock::open(address, MINUTE, &KEYS).unwrap();
        assert_eq!(block_on(store.is_versioned("a")), Ok(is_versioned));
    }
}

#[test]
fn the_token_of_a_role_is_renewed_when_it_expires() {
    let issued = AtomicUsize::new(0);
    let address = listen(move |mut call| {
        let answer = if call.head.contains("security-credentials/role") {
            let year = [2001, 2101, 2102][issued.fetch_add(1, Relaxed)];
            let expiry = format!("{year}-01-01T00:00:00Z");
            format!(r#"{{"AccessKeyId":"a","SecretAccessKey":"b","Token":"{year}","Expiration":"{expiry}"}}"#)
        } else {
            call.header("x-amz-security-token").unwrap_or("role").to_owned()
        };
        call.answer(200, &answer);
    });
    let store = Store::Real(mock::open(address, MINUTE, &[]).unwrap());
    assert_eq!([(); 3].map(|()| block_on(store.get("a", 4)).unwrap()), ["2001", "2101", "2101"]);
}
