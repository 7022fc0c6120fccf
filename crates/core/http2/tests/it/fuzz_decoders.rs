//! Runs the fuzz targets with seeds: valid sessions with changed bytes. `QUORATE_FUZZ_ITERS` sets the number of
//! iterations. A failing case is saved.

use crate::targets;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::panic::{AssertUnwindSafe, catch_unwind};

const POST: [u8; 3] = [0x83, 0x84, 0x86];
/// `POST / http` with `te: trailers` and `x: y`, both of which enter the table.
const WITH_HEADERS: &[u8] = b"\x83\x84\x86\x40\x02te\x08trailers\x40\x01x\x01y";
/// The last two headers again, from the table.
const INDEXED: [u8; 5] = [0x83, 0x84, 0x86, 0xbe, 0xbf];

fn header_block(random: &mut SmallRng) -> Vec<u8> {
    match random.random_range(0..6) {
        0 | 1 => POST.to_vec(),
        2 => WITH_HEADERS.to_vec(),
        3 | 4 => INDEXED.to_vec(),
        _ => (0..random.random_range(0..60)).map(|_| random.random()).collect(),
    }
}

/// A frame of any kind, mostly with a payload that fits.
fn frame(random: &mut SmallRng, out: &mut Vec<u8>) {
    const END_HEADERS: u8 = 4;
    let kind = random.random_range(0..11);
    let (payload, flags) = match kind {
        1 => (header_block(random), END_HEADERS | random.random_range(0..2)),
        9 => (header_block(random), END_HEADERS),
        2 => (vec![0; 5], 0),
        3 | 8 => (vec![0, 0, 0, random.random()], 0),
        4 => (vec![0, random.random_range(1..7), 0, 0, random.random(), random.random()], 0),
        6 => (vec![7; 8], random.random_range(0..2)),
        7 => (vec![0; 8], 0),
        _ => (vec![0; random.random_range(0..300)], random.random_range(0..2)),
    };
    let flags = if random.random_ratio(1, 20) { random.random() } else { flags };
    let stream: u32 = match kind {
        4 | 6 | 7 => 0,
        8 => random.random_range(0..4),
        _ => random.random_range(0..20) * 2 + 1,
    };
    let [_, length @ ..] = (payload.len() as u32).to_be_bytes();
    out.extend([&length[..], &[kind, flags], &stream.to_be_bytes(), &payload].concat());
}

fn damage(bytes: &mut Vec<u8>, random: &mut SmallRng) {
    for _ in 0..random.random_range(0..4) {
        if bytes.is_empty() {
            return;
        }
        let at = random.random_range(0..bytes.len());
        match random.random_range(0..4) {
            0 => bytes[at] ^= 1 << random.random_range(0..8),
            1 => bytes[at] = random.random(),
            2 => bytes.truncate(at),
            _ => drop(bytes.remove(at)),
        }
    }
}

fn run(name: &str, target: fn(&[u8]) -> targets::Received, input: fn(&mut SmallRng) -> Vec<u8>) {
    let iterations = std::env::var("QUORATE_FUZZ_ITERS").ok().and_then(|text| text.parse().ok()).unwrap_or(3000);
    let mut random = SmallRng::seed_from_u64(17);
    let (mut requests, mut errors) = (0, 0);
    for iteration in 0..iterations {
        let mut bytes = input(&mut random);
        damage(&mut bytes, &mut random);
        let received = catch_unwind(AssertUnwindSafe(|| target(&bytes))).unwrap_or_else(|panic| {
            let case = std::env::temp_dir().join(format!("fuzz-{name}-{iteration}"));
            std::fs::write(&case, &bytes).expect("the temporary directory is writable");
            eprintln!("{name}: iteration {iteration} fails; the case is in {}", case.display());
            std::panic::resume_unwind(panic)
        });
        requests += received.requests.len();
        errors += usize::from(received.error.is_some());
    }
    assert!(requests > 0, "no input has led to a request");
    assert!(errors > 0, "no input was refused");
}

#[test]
fn frames() {
    run("frames", targets::frames, |random| {
        let mut bytes = Vec::new();
        (0..random.random_range(1..30)).for_each(|_| frame(random, &mut bytes));
        bytes
    });
}

#[test]
fn header_blocks() {
    run("header-blocks", targets::header_blocks, |random| {
        let blocks = (0..random.random_range(1..10)).map(|_| header_block(random));
        blocks.flat_map(|block| [&[block.len() as u8], &block[..]].concat()).collect()
    });
}
