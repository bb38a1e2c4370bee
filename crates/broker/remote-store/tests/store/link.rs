//! The S3 client on links that are slow or break, and against stores that throttle or freeze.

use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_lite::future::{block_on, zip};
use futures_util::future::join_all;
use remote_store::{Store, StoreError};

use crate::mock::{Call, MINUTE, serve};

const LIMIT: Duration = Duration::from_millis(1500);
const PART_BYTES: usize = 1 << 20;
const SLOW_DOWN: &str = "<Code>SlowDown</Code>";

async fn put_parts(store: &Store, count: usize) -> Vec<Result<(), StoreError>> {
    let part = Bytes::from(vec![0; PART_BYTES]);
    join_all((0..count).map(|_| store.put("part", vec![part.clone()]))).await
}

/// `on_put` returns how many bytes it has received.
fn sent_per_stored(limit: Duration, parts: usize, on_put: impl Fn(Call) -> usize + Send + Sync + 'static) -> f64 {
    let (sender, counts) = std::sync::mpsc::channel();
    let begun = Arc::new(AtomicUsize::new(0));
    let puts = begun.clone();
    let store = serve(limit, move |mut call| {
        if !call.head.starts_with("PUT") {
            return call.answer(404, "<Code>NoSuchKey</Code>");
        }
        begun.fetch_add(1, Relaxed);
        sender.send(on_put(call)).unwrap();
    });
    assert_eq!(block_on(put_parts(&store, parts)), vec![Ok(()); parts]);
    counts.iter().take(puts.load(Relaxed)).sum::<usize>() as f64 / (parts * PART_BYTES) as f64
}

/// Returns a test that is false for a time after every second success.
fn throttle(time: Duration) -> impl Fn() -> bool {
    let state = Mutex::new((0, Instant::now()));
    move || {
        let (accepted, last) = &mut *state.lock().unwrap();
        let accepts = *accepted < 2 || last.elapsed() > time;
        if accepts {
            (*accepted, *last) = (*accepted % 2 + 1, Instant::now());
        }
        accepts
    }
}

#[test]
fn puts_outlast_the_limit_in_the_sockets_buffers_and_in_the_queue() {
    let fast_from = Instant::now() + LIMIT * 3 / 2;
    let ratio = sent_per_stored(LIMIT, 70, move |mut call| {
        for _ in 0..64 {
            call.stream.read_exact(&mut [0; PART_BYTES / 64]).unwrap();
            sleep(fast_from.saturating_duration_since(Instant::now()).min(LIMIT / 10));
        }
        call.answer(200, "");
        PART_BYTES
    });
    assert_eq!(ratio, 1.0);
}

#[test]
fn a_store_that_refuses_at_once_gets_no_body() {
    let accepts = throttle(Duration::from_millis(400));
    let ratio = sent_per_stored(MINUTE, 3, move |mut call| {
        if !accepts() {
            assert_eq!(call.header("expect"), Some("100-continue"));
            call.answer(429, "");
            return call.drain();
        }
        call.write("HTTP/1.1 100 Continue\r\n\r\n");
        (call.drain(), call.answer(200, "")).0
    });
    assert!(ratio <= 1.05, "{ratio}");
}

#[test]
fn a_store_that_refuses_after_the_body_gets_few_in_vain() {
    let accepts = throttle(LIMIT / 20);
    let ratio = sent_per_stored(LIMIT, 12, move |mut call| {
        let bytes = call.drain();
        call.answer(if accepts() { 200 } else { 503 }, SLOW_DOWN);
        bytes
    });
    assert!(ratio <= 1.3, "{ratio}");
}

#[test]
fn requests_back_off_together_and_end_if_all_are_refused() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let store = serve(LIMIT, |mut call| {
        REQUESTS.fetch_add(1, Relaxed);
        call.answer(503, SLOW_DOWN);
    });
    let errors = block_on(join_all((0..30).map(|_| async { store.get("a", 1).await.unwrap_err().to_string() })));
    assert!(errors.iter().any(|error| error.contains("SlowDown")), "{errors:?}");
    // Backing off alone, each would send ten.
    assert!(REQUESTS.load(Relaxed) < 30 * 5, "{REQUESTS:?}");
}

#[test]
fn a_frozen_store_fails_a_long_queue_together() {
    let limit = LIMIT / 5;
    let (store, began) = (serve(limit, |mut call| call.hang()), Instant::now());
    let (puts, get) = block_on(zip(put_parts(&store, 200), store.get("a", 1)));
    assert!(puts.iter().all(Result::is_err) && get.is_err());
    // One after the other, they would take 200 times the limit.
    assert!(began.elapsed() < limit * 20);
}

#[test]
fn a_put_that_hangs_ends_although_the_store_answers_reads() {
    let store =
        serve(LIMIT / 15, |mut call| if call.head.starts_with("PUT") { call.hang() } else { call.answer(404, "") });
    assert!(block_on(put_parts(&store, 1))[0].is_err());
}

/// Sends one digit of an object of ten, and returns its position.
fn send_one_digit(call: &mut Call, tag: fn(usize) -> usize) -> usize {
    let range = call.header("range").map(|range| range["bytes=".len()..][..1].parse().unwrap());
    let start = range.unwrap_or(0);
    let headers = format!("ETag: {}\r\nContent-Range: bytes {start}-9/10\r\n", tag(start));
    call.begin(if range.is_some() { 206 } else { 200 }, &headers, 10 - start);
    call.write(&start.to_string());
    start
}

#[test]
fn a_download_resumes_after_each_break_and_silence_but_not_in_another_object() {
    let store = serve(LIMIT, |mut call| {
        if send_one_digit(&mut call, |_| 0) < 3 {
            call.hang();
        }
    });
    assert_eq!(block_on(store.get("a", 10)).unwrap(), "0123456789");
    assert_eq!(block_on(store.get_pieces("a", vec![3, 3, 7, 7, 10])).unwrap(), ["", "3456", "", "789"]);
    let store = serve(MINUTE, |mut call| _ = send_one_digit(&mut call, |start| start));
    assert!(block_on(store.get("a", 10)).unwrap_err().to_string().contains("replaced"));
    assert!(block_on(serve(LIMIT, |mut call| call.begin(200, "", 10)).get("a", 10)).is_err());
}

#[test]
fn listings_and_deletions_of_folders_outlast_the_limit() {
    static DELETES: AtomicUsize = AtomicUsize::new(0);
    let store = serve(LIMIT, |mut call| {
        if call.drain() > 0 {
            let refusal = format!("<Error><Key>path/t/0</Key>{SLOW_DOWN}<Message>no</Message></Error>");
            let result = if DELETES.fetch_add(1, Relaxed) == 0 { &refusal } else { "<Deleted><Key>a</Key></Deleted>" };
            return call.answer(200, &format!("<DeleteResult>{result}</DeleteResult>"));
        }
        let page: u8 = call.head.split_once("token=").map_or(0, |(_, rest)| rest[..1].parse().unwrap());
        let next = if page < 5 { (page + 1).to_string() } else { String::new() };
        let object = format!("<Key>path/t/{page}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>");
        sleep(LIMIT / 5);
        call.answer(
            200,
            &format!("<R><Contents>{object}</Contents><NextContinuationToken>{next}</NextContinuationToken></R>"),
        );
    });
    let (names, deleted) = block_on(zip(store.list("t"), store.delete_folder("t")));
    assert_eq!((names.unwrap().concat().as_str(), deleted, DELETES.load(Relaxed)), ("012345", Ok(()), 7));
}
