//! Creates decompression bombs: compressed data that expands to a much larger size.
//!
//! A bomb repeats one compressed piece, so creating it is cheap.

use flate2::{Compress, Compression, FlushCompress};

/// Size of a piece after decompression.
const PIECE_BYTES: usize = 16 * 1024 * 1024;

/// Returns an unfinished deflate stream that expands to `pieces` times 16 MiB of zeros.
pub(crate) fn deflate(pieces: usize) -> Vec<u8> {
    let zeros = vec![0_u8; PIECE_BYTES];
    let mut piece = Vec::with_capacity(64 * 1024);
    let mut compress = Compress::new(Compression::best(), false);
    compress.compress_vec(&zeros, &mut piece, FlushCompress::Full).unwrap();
    assert!(piece.len() < piece.capacity(), "the buffer should hold the whole piece");
    piece.repeat(pieces)
}

/// Returns the same data as an unfinished gzip file.
pub(crate) fn gzip(pieces: usize) -> Vec<u8> {
    let mut bytes = vec![0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 255];
    bytes.extend(deflate(pieces));
    bytes
}
