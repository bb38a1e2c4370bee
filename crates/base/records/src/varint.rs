//! Zig-zag varints, and byte strings with a varint length prefix.

/// Number of payload bits in each byte of a varint.
const BITS: u32 = 7;

/// Every produced record has six numbers, and nearly all of them take one or two bytes.
#[inline(always)]
fn take_unsigned(bytes: &mut &[u8], bytes_max: usize) -> Result<u64, &'static str> {
    let (number, rest) = match **bytes {
        [low @ ..0x80, ref rest @ ..] => (u64::from(low), rest),
        [low, high @ ..0x80, ref rest @ ..] => (u64::from(low & 0x7f) | u64::from(high) << BITS, rest),
        _ => return take_long(bytes, bytes_max),
    };
    *bytes = rest;
    Ok(number)
}

fn take_long(bytes: &mut &[u8], bytes_max: usize) -> Result<u64, &'static str> {
    let mut number = 0;
    for (index, &byte) in bytes.iter().take(bytes_max).enumerate() {
        number |= u64::from(byte & 0x7f) << (index as u32 * BITS);
        if byte < 0x80 {
            *bytes = &bytes[index + 1..];
            return Ok(number);
        }
    }
    Err(if bytes.len() < bytes_max { "the bytes end within a number" } else { "a number is too long" })
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// Reads a number of 32 bits, in at most five bytes.
#[inline(always)]
pub(super) fn take_varint(bytes: &mut &[u8]) -> Result<i32, &'static str> {
    let number = take_unsigned(bytes, 5)?;
    u32::try_from(number).map(|number| unzigzag(u64::from(number)) as i32).map_err(|_| "a number is too large")
}

/// Reads a number of 64 bits, in at most ten bytes.
pub(super) fn take_varlong(bytes: &mut &[u8]) -> Result<i64, &'static str> {
    take_unsigned(bytes, 10).map(unzigzag)
}

/// Reads the length of a byte string; `None` for a null string.
#[inline(always)]
pub(super) fn take_length(bytes: &mut &[u8]) -> Result<Option<usize>, &'static str> {
    match take_varint(bytes)? {
        -1 => Ok(None),
        length => usize::try_from(length).map(Some).map_err(|_| "a negative length"),
    }
}

/// Reads a length-prefixed byte string.
#[inline(always)]
pub(super) fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, &'static str> {
    let Some(length) = take_length(bytes)? else { return Ok(None) };
    let (taken, rest) = bytes.split_at_checked(length).ok_or("a field is longer than its record")?;
    *bytes = rest;
    Ok(Some(taken))
}

pub(super) fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut zigzag = (number << 1 ^ number >> 63) as u64;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= BITS;
    }
    out.push(zigzag as u8);
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.extend(bytes.unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_are_read_back_and_truncated_or_oversized_ones_are_refused() {
        for number in [0, 1, -1, 63, 64, -64, -65, i64::from(i32::MAX), i64::from(i32::MIN), i64::MAX, i64::MIN] {
            let mut out = Vec::new();
            put_varint(&mut out, number);
            assert_eq!(take_varlong(&mut &out[..]), Ok(number));
            for cut in 0..out.len() {
                assert!(take_varlong(&mut &out[..cut]).is_err());
            }
            assert_eq!(take_varint(&mut &out[..]).ok(), i32::try_from(number).ok());
        }
        assert!(take_varint(&mut &[0x80; 5][..]).is_err());
        assert!(take_varlong(&mut &[0x80; 10][..]).is_err());
    }
}
