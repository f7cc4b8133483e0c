//! Tests of frame boundaries and of the memory budget.

use ampora_base::tasks::Tasks;
use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::budget::LARGE_BYTES;
use crate::budget::tests::{budget, exhaust, reservation};

/// Builds a masked frame as a client sends it. `first_byte` is the FIN bit (0x80) plus the opcode: 0 for a
/// continuation, 2 for binary, 9 for a ping.
///
/// The mask is zero, so that the payload stays readable.
fn frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = vec![first_byte];
    match payload.len() {
        short @ 0..126 => out.push(0x80 | u8::try_from(short).unwrap()),
        medium @ 126..65_536 => {
            out.push(0x80 | 126);
            out.extend(u16::try_from(medium).unwrap().to_be_bytes());
        }
        long => {
            out.push(0x80 | 127);
            out.extend((long as u64).to_be_bytes());
        }
    }
    out.extend([0; 4]);
    out.extend(payload);
    out
}

#[tokio::test]
async fn no_read_passes_the_end_of_a_frame_however_the_bytes_arrive() {
    let frames =
        [frame(0x82, b"hello"), frame(0x89, b""), frame(0x02, &[1; 126]), frame(0x80, &[2; 70_000]), frame(0x82, b"x")];
    let all_bytes: Vec<u8> = frames.concat();
    let ends: Vec<usize> = frames
        .iter()
        .scan(0, |end, frame| {
            *end += frame.len();
            Some(*end)
        })
        .collect();
    for (chunk_bytes, capacity) in [(1, 256), (7, 3), (1000, 256), (all_bytes.len(), 4096)] {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(server, Bytes::new(), reservation(&budget(), "a"));
        let sent = all_bytes.clone();
        let sender = Tasks::new().spawn(async move {
            for chunk in sent.chunks(chunk_bytes) {
                client.write_all(chunk).await.unwrap();
            }
            client
        });
        let mut received: Vec<u8> = Vec::new();
        let mut saw_buffered_frame = false;
        let mut buf = vec![0; capacity];
        while received.len() < all_bytes.len() {
            let read = reader.read(&mut buf).await.unwrap();
            let before = received.len();
            received.extend(&buf[..read]);
            let crossed = ends.iter().any(|end| before < *end && received.len() > *end);
            assert!(!crossed, "a read crossed the end of a frame");
            saw_buffered_frame |= reader.has_buffered_frame();
        }
        assert!(
            saw_buffered_frame || chunk_bytes < 1000,
            "large chunks should leave a complete frame in the read-ahead buffer"
        );
        assert_eq!(received, all_bytes);
        assert!(!reader.is_inside_message());
        drop(sender.await.unwrap());
    }
}

/// Performs one read of at most `capacity` bytes and returns the number of bytes read.
async fn read_once(reader: &mut FrameReader<tokio::io::DuplexStream>, capacity: usize) -> usize {
    let mut buf = vec![0; capacity];
    reader.read(&mut buf).await.unwrap()
}

#[tokio::test]
async fn a_message_is_incomplete_until_its_last_frame() {
    let (mut client, server) = tokio::io::duplex(1 << 20);
    let mut reader = FrameReader::new(server, Bytes::new(), reservation(&budget(), "a"));
    client.write_all(&frame(0x02, b"a")).await.unwrap();
    assert!(read_once(&mut reader, 256).await > 0);
    assert!(reader.is_inside_message());
    client.write_all(&frame(0x89, b"")).await.unwrap();
    assert!(read_once(&mut reader, 256).await > 0);
    assert!(reader.is_inside_message(), "a ping does not end the message");
    client.write_all(&frame(0x80, b"b")).await.unwrap();
    assert!(read_once(&mut reader, 256).await > 0);
    assert!(!reader.is_inside_message());
}

#[tokio::test]
async fn a_large_message_waits_for_the_budget_once_its_bytes_have_arrived() {
    let budget = budget();
    let others = exhaust(&budget, "a", 2 * LARGE_BYTES);
    let (mut client, server) = tokio::io::duplex(1 << 20);
    let mut reader = FrameReader::new(server, Bytes::new(), reservation(&budget, "a"));
    client.write_all(&frame(0x82, &[0; 100_000])).await.unwrap();
    reader.read_exact(&mut vec![0; 14 + LARGE_BYTES + 1]).await.unwrap();
    assert!(read_once(&mut reader, 256).now_or_never().is_none() && reader.is_waiting_for_budget());
    drop(others);
    assert_eq!(read_once(&mut reader, 256).await, 256);
    assert!(!reader.is_waiting_for_budget());
    let left_for_others = exhaust(&budget, "a", 2 * LARGE_BYTES).len();
    reader.finish_message();
    assert_eq!(exhaust(&budget, "a", 2 * LARGE_BYTES).len(), left_for_others + 1);
}

#[tokio::test]
async fn a_header_without_its_payload_reserves_nothing() {
    let budget = budget();
    let available = exhaust(&budget, "a", 2 * LARGE_BYTES).len();
    let (mut client, server) = tokio::io::duplex(1 << 20);
    let mut reader = FrameReader::new(server, Bytes::new(), reservation(&budget, "a"));
    client.write_all(&frame(0x82, &vec![0; 8 << 20])[..14]).await.unwrap();
    assert_eq!(read_once(&mut reader, 256).await, 14, "the header");
    assert!(read_once(&mut reader, 256).now_or_never().is_none());
    assert!(reader.is_inside_message() && !reader.is_waiting_for_budget());
    assert_eq!(exhaust(&budget, "a", 2 * LARGE_BYTES).len(), available);
}
