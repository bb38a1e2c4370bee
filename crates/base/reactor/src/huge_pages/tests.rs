//! Tests of the pool of huge pages.

use super::*;

fn pages(count: usize) -> Pages {
    Pages { all: (0..count).map(|_| Arc::new(Page::map().unwrap())).collect(), ..Pages::default() }
}

#[test]
fn the_first_run_is_that_of_a_plain_search() {
    let random = (1..300_u64).map(|seed| seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    for bits in random.map(|bits| bits | u64::MAX >> (bits % 64) << (bits % 23)).chain([0, u64::MAX]) {
        for length in 1..=64 {
            let plain = (0..=64 - length).find(|first| (bits >> first).trailing_ones() >= length);
            assert_eq!(first_run(bits, length), plain, "{length} of {bits:b}");
        }
    }
}

#[test]
fn parts_do_not_overlap_and_come_back_from_any_thread() {
    let mut pages = pages(2);
    let mut parts = Vec::from([3, 64, 1, 60].map(|units| pages.take(units).unwrap()));
    assert!(pages.take(1).is_none() && pages.has_missed);
    parts.iter_mut().zip(1..).for_each(|(part, byte)| part.fill(byte));
    assert!(parts.iter().zip(1..).all(|(part, byte)| part.chunks(UNIT_BYTES).all(|unit| unit == [byte; UNIT_BYTES])));
    let first = parts.remove(0);
    std::thread::spawn(|| drop(first)).join().unwrap();
    assert_eq!([4, 3].map(|units| pages.take(units).map(|part| part[0])), [None, Some(1)]);
    drop(pages);
    assert_eq!(parts[0][PAGE_BYTES - 1], 2, "a part outlives its pool");
}

#[test]
fn only_pages_that_are_empty_and_were_not_needed_go() {
    let mut pages = pages(3);
    let [first, _second] = [64, 1].map(|units| pages.take(units));
    drop(first);
    assert_eq!([(); 3].map(|()| pages.take_idle().len()), [1, 1, 0]);
}

#[test]
fn a_pool_grows_after_misses_and_only_to_its_limit() {
    crate::block_on(or(provide_huge_pages(2 * PAGE_BYTES + UNIT_BYTES), async {
        let (mut parts, begun) = (Vec::from_iter(HugePart::take(PAGE_BYTES)), std::time::Instant::now());
        assert!(parts.is_empty());
        while parts.len() < 2 {
            assert!(begun.elapsed() < Duration::from_secs(60));
            parts.extend(HugePart::take(PAGE_BYTES));
            sleep(Duration::from_millis(1)).await;
        }
        assert!(PAGES.with_borrow(|pages| pages.provider.is_none()), "a further miss would add a page");
    }));
}
