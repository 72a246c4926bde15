//! Helpers for the fuzz targets: splitting one input into several pieces, and mutating protobuf messages.
//!
//! Lengths and checksums are what a fuzzer cannot guess, so an input has neither: the targets put them around its pieces, as a
//! forger would.

use prost::encoding::{decode_varint, encode_varint};

/// Where arithmetic and casts go wrong.
const ENDS: [u64; 8] = [0, 1, 2, 255, 256, u32::MAX as u64, u64::MAX - 1, u64::MAX];

/// Stands between two pieces.
pub const SEAM: &[u8] = b"\n~~\n";

/// Returns the pieces of an input, each with its first byte, which says what the rest is.
pub fn pieces(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (kind, rest) = input.split_first()?;
        let end = rest.windows(SEAM.len()).position(|bytes| bytes == SEAM).unwrap_or(rest.len());
        input = rest.get(end + SEAM.len()..).unwrap_or_default();
        Some((*kind, &rest[..end]))
    })
}

/// Changes the first `size` bytes of `room` and returns how many they are then: every other time one field of one piece, and
/// otherwise as `blindly` does. Blind changes never make a number longer, because the lengths around it would not fit.
pub fn mutate(
    room: &mut [u8],
    (size, size_max): (usize, usize),
    seed: u32,
    blindly: fn(&mut [u8], usize, usize) -> usize,
) -> usize {
    let mut chance = u64::from(seed);
    let mut below = |end: usize| {
        chance = chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (chance >> 33) as usize % end.max(1)
    };
    let mut all: Vec<Vec<u8>> = pieces(&room[..size]).map(|(kind, bytes)| [&[kind], bytes].concat()).collect();
    let chosen = below(all.len() * 2);
    if let Some(piece) = all.get_mut(chosen)
        && let Some(message) = changed(&piece[1..], &mut below)
    {
        piece.truncate(1);
        piece.extend(message);
        let input = all.join(SEAM);
        if input.len() <= size_max {
            room[..input.len()].copy_from_slice(&input);
            return input.len();
        }
    }
    blindly(room, size, size_max)
}

/// Returns a message with one field, at any depth, gone, doubled, added or at an end of its range; `None` where it is no message.
fn changed(mut message: &[u8], below: &mut impl FnMut(usize) -> usize) -> Option<Vec<u8>> {
    // Key, number or length, and bytes.
    let mut fields: Vec<(u64, u64, Vec<u8>)> = Vec::new();
    while !message.is_empty() {
        let (key, number) = (decode_varint(&mut message).ok()?, decode_varint(&mut message).ok()?);
        let length = match key & 7 {
            0 => 0,
            2 => usize::try_from(number).ok()?,
            _ => return None,
        };
        fields.push((key, number, message.split_off(..length)?.to_vec()));
    }
    let (at, end) = (below(fields.len()), ENDS[below(ENDS.len())]);
    match (below(12), fields.get(at).cloned()) {
        (0, _) | (_, None) => fields.push(((1 + below(16) as u64) << 3, end, Vec::new())),
        (1, Some(_)) => drop(fields.remove(at)),
        (2, Some(field)) => fields.push(field),
        (_, Some((key, _, _))) if key & 7 == 0 => fields[at].1 = end,
        (_, Some((key, _, bytes))) => {
            let inner = changed(&bytes, below).unwrap_or_else(|| bytes.repeat(below(4)));
            fields[at] = (key, inner.len() as u64, inner);
        }
    }
    let mut message = Vec::new();
    for (key, number, bytes) in fields {
        encode_varint(key, &mut message);
        encode_varint(number, &mut message);
        message.extend(bytes);
    }
    Some(message)
}
