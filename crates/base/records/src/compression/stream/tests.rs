//! Streams give the original bytes, refuse what consumers cannot read, and keep their bounds.

use std::io::Write;

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::*;
use crate::compression::compress;

const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

fn text() -> Vec<u8> {
    (0..50_000u32).flat_map(|n| (n / 7 % 251).to_be_bytes()).collect()
}

fn read_with(decoder: &mut Decoder, codec: Compression, input: &[u8], max: usize) -> Result<Vec<u8>, DecompressError> {
    let (mut stream, mut all) = (Stream::new(decoder, codec, input, max)?, Vec::new());
    while let Some(piece) = stream.next_piece()? {
        assert!(piece.len() <= PIECE_BYTES);
        all.extend_from_slice(piece);
    }
    Ok(all)
}

fn read(codec: Compression, input: &[u8]) -> Result<Vec<u8>, DecompressError> {
    read_with(&mut Decoder::default(), codec, input, usize::MAX)
}

fn is_corrupt(codec: Compression, input: &[u8]) -> bool {
    matches!(read(codec, input), Err(DecompressError::Corrupt { .. }))
}

fn lz4_with(info: FrameInfo, bytes: &[u8]) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn a_decoder_reads_up_to_the_limit_and_recovers_from_a_failed_stream() {
    let (text, mut decoder) = (text(), Decoder::default());
    for codec in CODECS {
        let input = compress(codec, &text);
        for bytes_max in [1000, text.len() - 1] {
            assert_eq!(read_with(&mut decoder, codec, &input, bytes_max), Err(DecompressError::TooLarge { bytes_max }));
        }
        assert!(read_with(&mut decoder, codec, &input, text.len()).unwrap() == text, "{codec:?}");
    }
    assert!(read(Compression::None, &text).unwrap() == text);
}

#[test]
fn input_that_is_cut_or_followed_by_garbage_is_refused() {
    for codec in CODECS {
        let input = compress(codec, &text()[..3000]);
        for cut in 1..input.len() {
            assert!(is_corrupt(codec, &input[..cut]), "{codec:?} cut at {cut}");
        }
        assert!(is_corrupt(codec, &[&input[..], b"garbage after it"].concat()), "{codec:?}");
    }
}

#[test]
fn an_lz4_frame_may_have_checksums_a_size_and_large_blocks() {
    let text = text();
    let info = FrameInfo::new().block_checksums(true).content_checksum(true).block_size(BlockSize::Max4MB);
    assert!(read(Compression::Lz4, &lz4_with(info.clone(), &text)).unwrap() == text);
    let input = lz4_with(info.content_size(Some(300)), &text[..300]);
    assert_eq!(read(Compression::Lz4, &input).unwrap(), text[..300]);
    for at in 0..input.len() {
        let mut flipped = input.clone();
        flipped[at] ^= 1;
        assert!(is_corrupt(Compression::Lz4, &flipped), "byte {at}");
    }
}

/// Kafka's Java client reads neither.
#[test]
fn linked_lz4_blocks_and_a_second_frame_are_refused() {
    assert!(is_corrupt(Compression::Lz4, &lz4_with(FrameInfo::new().block_mode(BlockMode::Linked), &text())));
    assert!(is_corrupt(Compression::Lz4, &compress(Compression::Lz4, b"twice").repeat(2)));
}

#[test]
fn an_lz4_block_must_have_data_and_end_with_literals() {
    let header = &compress(Compression::Lz4, b"")[..7];
    let frame = |block: &[u8]| [header, &(block.len() as u32).to_le_bytes(), block, &[0; 4]].concat();
    // Four literals, a match of these four, and then the last literals.
    assert_eq!(read(Compression::Lz4, &frame(b"\x40abcd\x04\0\x50vwxyz")).unwrap(), b"abcdabcdvwxyz");
    assert!(is_corrupt(Compression::Lz4, &frame(b"\x40abcd\x04\0\x10z")));
    assert!(is_corrupt(Compression::Lz4, &frame(b"\0")));
}

#[test]
fn gzip_that_refers_to_bytes_before_its_start_is_refused() {
    let zeros = compress(Compression::Gzip, &[0; 3]);
    // One block, which repeats the previous byte three times.
    assert!(is_corrupt(Compression::Gzip, &[&zeros[..10], &[0x03, 0x02, 0], &zeros[zeros.len() - 8..]].concat()));
}

#[test]
fn several_gzip_members_and_zstd_frames_are_read() {
    for codec in [Compression::Gzip, Compression::Zstd] {
        assert_eq!(read(codec, &compress(codec, b"twice").repeat(2)).unwrap(), b"twicetwice");
    }
}

#[test]
fn gzip_that_gives_no_output_still_takes_many_steps() {
    let whole = compress(Compression::Gzip, b"x");
    let (header, body) = whole.split_at(10);
    let empty_blocks = [0, 0, 0, 0xff, 0xff].repeat(20_000);
    let (input, mut decoder) = ([header, &empty_blocks, body].concat(), Decoder::default());
    let mut stream = Stream::new(&mut decoder, Compression::Gzip, &input, 1).unwrap();
    let sizes: Vec<usize> = std::iter::from_fn(|| stream.next_piece().unwrap().map(<[u8]>::len)).collect();
    assert!(sizes.len() > 20 && sizes.iter().sum::<usize>() == 1, "{sizes:?}");
}

#[test]
fn a_snappy_block_that_claims_too_much_allocates_nothing() {
    let mut decoder = Decoder::default();
    assert!(read_with(&mut decoder, Compression::Snappy, &[0x80, 0x80, 0x80, 0x10, 0, 0], usize::MAX).is_err());
    assert!(decoder.buffer.is_empty());
}

/// A zstd frame of `blocks` times 128 KiB of zeros, with a window of `2 ^ window_log` bytes.
fn zstd_zeros(window_log: u8, blocks: usize) -> Vec<u8> {
    let (block, last) = ([0x02, 0, 0x10, 0], [0x03, 0, 0x10, 0]);
    [&[0x28, 0xb5, 0x2f, 0xfd, 0, (window_log - 10) << 3][..], &block.repeat(blocks - 1), &last].concat()
}

#[test]
fn a_large_zstd_window_is_accepted_only_while_little_of_it_is_used() {
    let size = |window_log, blocks| read(Compression::Zstd, &zstd_zeros(window_log, blocks)).map(|all| all.len());
    assert_eq!(size(27, 2), Ok(256 << 10));
    assert_eq!(size(27, 513), Err(DecompressError::TooLarge { bytes_max: DECOMPRESSED_BYTES_MAX }));
    assert_eq!(size(21, 513), Ok(513 << 17));
    // Consumers refuse a larger window, too.
    assert!(is_corrupt(Compression::Zstd, &zstd_zeros(28, 1)));
}
