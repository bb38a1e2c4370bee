//! CRC-32C beyond what the library has: quicker, during a copy, and of parts that are summed out of order.
//!
//! *Why* quicker: the library does not prefetch, and pages that come from the disk are in no cache of the processor.
//! *Why* during a copy: a copy into a log waits for memory, and the checksum is free meanwhile. Two passes take about
//! half as long again, even in pieces that fit the cache.
//!
//! A checksum is a polynomial whose highest bit stands for x^0.

use crc32c::crc32c_append;

/// For fewer bytes, folding gains nothing over the library, and a [`copy`] nothing over two passes.
pub const ONE_PASS_BYTES_MIN: usize = 1 << 10;

#[cfg(target_arch = "x86_64")]
type Line = [u8; 64];

/// Returns what [`crc32c_append`] would.
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_folded(bytes) {
        let (lines, rest) = bytes.as_chunks();
        // SAFETY: the processor has the features.
        return crc32c_append(unsafe { fold(crc, lines, None) }, rest);
    }
    crc32c_append(crc, bytes)
}

/// Copies `from` to `to`, and returns what [`crc32c_append`] would.
pub fn copy(crc: u32, to: &mut [u8], from: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_folded(from) {
        assert_eq!(to.len(), from.len());
        let unaligned = to.as_ptr().addr().wrapping_neg() % size_of::<Line>();
        let crc = in_two_passes(crc, &mut to[..unaligned], &from[..unaligned]);
        let ((to, to_rest), (from, from_rest)) = (to[unaligned..].as_chunks_mut(), from[unaligned..].as_chunks());
        // SAFETY: the processor has the features.
        return in_two_passes(unsafe { fold(crc, from, Some(to)) }, to_rest, from_rest);
    }
    in_two_passes(crc, to, from)
}

fn in_two_passes(crc: u32, to: &mut [u8], from: &[u8]) -> u32 {
    to.copy_from_slice(from);
    crc32c_append(crc, from)
}

#[cfg(target_arch = "x86_64")]
fn is_folded(bytes: &[u8]) -> bool {
    bytes.len() >= ONE_PASS_BYTES_MIN && is_x86_feature_detected!("pclmulqdq") && is_x86_feature_detected!("avx")
}

/// Folds all cache lines into one that has the same checksum: it multiplies the sum so far by x^512, and adds the next.
/// Copies them meanwhile, if there is a `target`.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "pclmulqdq,avx")]
fn fold(crc: u32, from: &[Line], mut target: Option<&mut [Line]>) -> u32 {
    use std::arch::x86_64::*;
    use std::mem::transmute;
    /// About what is folded while a line comes from memory. The processor's own prefetching stops at every 4 KiB.
    const LINES_AHEAD: usize = 24;

    // SAFETY: both types are plain bytes.
    let lanes = |line: Line| unsafe { transmute::<Line, [__m128i; 4]>(line) };
    // The first half of a lane is 64 bits further ahead. A factor's place in its word accounts for 33 bits.
    let factors = _mm_set_epi64x(const { power(512 - 33) as i64 }, const { power(512 + 64 - 33) as i64 });
    if let Some(to) = &mut target {
        to[0] = from[0];
    }
    let mut sum = lanes(from[0]);
    sum[0] = _mm_xor_si128(sum[0], _mm_cvtsi32_si128(!crc as i32));
    for index in 1..from.len() {
        let ahead = (index + LINES_AHEAD).min(from.len());
        _mm_prefetch(from.as_ptr().wrapping_add(ahead).cast(), _MM_HINT_T0);
        let line = from[index];
        if let Some(to) = &mut target {
            _mm_prefetch(to.as_ptr().wrapping_add(ahead).cast(), _MM_HINT_T0);
            to[index] = line;
        }
        for (sum, lane) in sum.iter_mut().zip(lanes(line)) {
            let (first, second) = (_mm_clmulepi64_si128(*sum, factors, 0), _mm_clmulepi64_si128(*sum, factors, 0x11));
            *sum = _mm_xor_si128(first, _mm_xor_si128(second, lane));
        }
    }
    // SAFETY: as above.
    crc32c_append(u32::MAX, &unsafe { transmute::<[__m128i; 4], Line>(sum) })
}

/// The checksum of two parts together. The library's `crc32c_combine` builds its tables anew in each call.
pub fn joined(first: u32, second: u32, second_bytes: usize) -> u32 {
    times_power(first, 8 * second_bytes as u64) ^ second
}

#[cfg(target_arch = "x86_64")]
const fn power(exponent: u64) -> u32 {
    times_power(1 << 31, exponent)
}

/// Multiplies by x^`exponent`.
const fn times_power(mut crc: u32, mut exponent: u64) -> u32 {
    while exponent != 0 {
        crc = product(crc, SQUARES[exponent.trailing_zeros() as usize]);
        exponent &= exponent - 1;
    }
    crc
}

/// x^1, x^2, x^4 and so on.
static SQUARES: [u32; 64] = {
    let (mut squares, mut index) = ([1 << 30; 64], 1);
    while index < squares.len() {
        squares[index] = product(squares[index - 1], squares[index - 1]);
        index += 1;
    }
    squares
};

/// Multiplies modulo the polynomial of CRC-32C.
const fn product(a: u32, b: u32) -> u32 {
    let (mut sum, mut bit) = (0, 0);
    while bit < u32::BITS {
        sum = (sum >> 1) ^ ((sum & 1) * 0x82f6_3b78) ^ (((a >> bit) & 1) * b);
        bit += 1;
    }
    sum
}

#[cfg(test)]
mod tests {
    use crc32c::crc32c;

    use super::*;

    #[test]
    fn copies_and_checksums_are_right_at_any_length_and_alignment() {
        let bytes = Vec::from_iter((0..70_200_u32).map(|it| (it.wrapping_mul(0x9e37_79b9) >> 19) as u8));
        let mut target = vec![0; bytes.len()];
        let short = (0..3).chain(ONE_PASS_BYTES_MIN - 1..ONE_PASS_BYTES_MIN + 66);
        for (length, at) in short.flat_map(|length| (0..64).map(move |at| (length, at))).chain([(70_001, 5)]) {
            let (first, second) = bytes[..at * 3 + length].split_at(at * 3);
            let (to, whole) = (&mut target[at..at + length], crc32c_append(crc32c(first), second));
            assert_eq!(copy(crc32c(first), to, second), whole, "{length} bytes at {at}");
            assert_eq!(to, second);
            assert_eq!(append(crc32c(first), second), whole, "{length} bytes at {at}");
            assert_eq!(joined(crc32c(first), crc32c(second), length), whole);
        }
    }
}
