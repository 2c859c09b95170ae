//! Searches a record with a checksum mismatch for a single flipped bit, the typical corruption from a faulty disk or faulty memory.

/// The modulus of Adler-32.
const MODULUS: i64 = 65_521;

/// The bit that was flipped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FlippedBit {
    /// The bit is in the stored checksum.
    Checksum,
    /// The bit is in the payload byte at `index`, whose correct value is `value`.
    Payload { index: usize, value: u8 },
}

/// The only bit whose change makes the checksum right; `None` if there is none, or more than one.
pub(super) fn find(payload: &[u8], stored: u64, checksum: u32) -> Option<FlippedBit> {
    if (stored ^ u64::from(checksum)).count_ones() == 1 {
        return Some(FlippedBit::Checksum);
    }
    let stored = u32::try_from(stored).ok()?;
    // Adler-32's low half sums the bytes. Its high half weights each byte by its distance from the end.
    let halves = |adler: u32| (i64::from(adler & 0xffff), i64::from(adler >> 16));
    let (sum, weighted) = halves(checksum);
    let (wanted_sum, wanted_weighted) = halves(stored);
    let sum = (wanted_sum - sum).rem_euclid(MODULUS);
    let weighted = (wanted_weighted - weighted).rem_euclid(MODULUS);
    let mut found = None;
    for (index, &byte) in payload.iter().enumerate() {
        for bit in 0..8 {
            let value = byte ^ (1 << bit);
            let change = i64::from(value) - i64::from(byte);
            let distance = (payload.len() - index) as i64 % MODULUS;
            if change.rem_euclid(MODULUS) == sum && (change * distance).rem_euclid(MODULUS) == weighted {
                if found.is_some() {
                    return None;
                }
                found = Some(FlippedBit::Payload { index, value });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adler(bytes: &[u8]) -> u32 {
        let mut adler = simd_adler32::Adler32::new();
        adler.write(bytes);
        adler.finish()
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let intact: Vec<u8> = (0..300_u32).map(|number| (number * 7) as u8).collect();
        let stored = u64::from(adler(&intact));
        for index in 0..intact.len() {
            for bit in 0..8 {
                let mut corrupt = intact.clone();
                corrupt[index] ^= 1 << bit;
                assert_eq!(find(&corrupt, stored, adler(&corrupt)), Some(FlippedBit::Payload { index, value: intact[index] }));
            }
        }
        for bit in 0..64 {
            assert_eq!(find(&intact, stored ^ (1 << bit), adler(&intact)), Some(FlippedBit::Checksum));
        }
        let mut corrupt = intact.clone();
        corrupt[10..14].fill(0xee);
        assert_eq!(find(&corrupt, stored, adler(&corrupt)), None);
    }
}
