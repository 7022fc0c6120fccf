//! Random keys and values that are hard to keep in files.

use std::collections::BTreeMap;

use crate::Rng;

/// What has a meaning in YAML, JSON, a path or an editor, separated by `¦`.
const PIECES: &str = "a¦b¦Z¦key¦value¦header¦0¦7¦010¦1e3¦no¦null¦true¦~¦/¦/¦/¦.¦..¦../¦.git¦%¦%2F¦%value¦%more¦Thumbs.db¦ ¦  ¦\t¦\n¦\n¦\n\n¦\r¦\r\n\
    ¦:¦: ¦#¦ #¦-¦- ¦---¦...¦?¦? ¦|¦>¦<<¦&a¦*a¦!¦!!binary ¦{¦}¦[¦]¦,¦\"¦'¦\\¦\\n¦`¦@¦=¦$base64¦$base64:¦é¦日本¦😀¦\0¦\x1a¦\x1b¦\x7f\
    ¦\u{85}¦\u{a0}¦\u{2028}¦\u{202e}¦\u{feff}¦\u{ffff}";

/// This many pairs, the same for the same seed. One key may be empty.
pub fn awkward_pairs(seed: u64, count: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let (mut rng, mut pairs) = (Rng(seed), BTreeMap::<Vec<u8>, Vec<u8>>::new());
    let pieces: Vec<&str> = PIECES.split('¦').collect();
    while pairs.len() < count {
        let mut key = bytes(&mut rng, &pieces, 5);
        if !pairs.is_empty() && rng.one_in(4) {
            let above = pairs.keys().nth(rng.below_usize(pairs.len())).filter(|above| above.len() < 300);
            key = above.map_or(key.clone(), |above| [&above[..], b"/", &key].concat());
        }
        pairs.insert(key, bytes(&mut rng, &pieces, 12));
    }
    pairs
}

fn bytes(rng: &mut Rng, pieces: &[&str], pieces_max: u64) -> Vec<u8> {
    let count = rng.below(pieces_max + 1);
    match rng.below(20) {
        0 | 1 => (0..count).map(|_| rng.next_u64() as u8).collect(),
        2 => rng.pick(&["x", "x", "x y", "é"]).repeat(200 + rng.below_usize(700)).into_bytes(),
        3..=6 => (0..count).flat_map(|_| [rng.pick(pieces), rng.pick(&["a", "a\n", "a\n"])]).collect::<String>().into(),
        _ => (0..count).map(|_| rng.pick(pieces)).collect::<String>().into(),
    }
}
