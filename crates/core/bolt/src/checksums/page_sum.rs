//! The checksum of one page, and the correction of a single wrong byte.

/// The polynomial of CRC-32C, in reversed bit order.
const CASTAGNOLI: u32 = 0x82f6_3b78;

/// CRC-32C in the upper half, which every read checks. CRC-32 in the lower half, which confirms a correction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageSum(pub u64);

impl PageSum {
    /// The page is not in use.
    pub const NONE: PageSum = PageSum(0);

    pub fn of(page: &[u8]) -> PageSum {
        PageSum((u64::from(crc32c::crc32c(page)) << 32 | u64::from(crc32fast::hash(page))).max(1))
    }

    /// The checksums of consecutive pages, with their ids.
    pub fn of_run(first: u64, bytes: &[u8], page_size: usize) -> impl Iterator<Item = (u64, PageSum)> {
        (first..).zip(bytes.chunks_exact(page_size).map(PageSum::of))
    }

    pub fn matches(self, page: &[u8]) -> bool {
        self != PageSum::NONE && self.syndrome(page) == 0
    }

    pub fn crc32c(self) -> u32 {
        (self.0 >> 32) as u32
    }

    fn syndrome(self, page: &[u8]) -> u32 {
        crc32c::crc32c(page) ^ self.crc32c()
    }

    /// Restores a page in which one byte is wrong. Returns false, and changes nothing, if more is wrong.
    ///
    /// A CRC is linear, so the syndrome is the CRC of the error alone. Running the CRC backwards by one byte at a time
    /// leaves just the wrong bits when it reaches their position. Other damage can look like that by chance, about once
    /// in 4,000 pages, so the second CRC must agree too.
    pub fn correct(self, page: &mut [u8]) -> bool {
        let mut syndrome = self.syndrome(page);
        for position in (0..page.len()).rev() {
            syndrome = rewind(syndrome, 1);
            let Ok(wrong_bits) = u8::try_from(syndrome) else { continue };
            page[position] ^= wrong_bits;
            if PageSum::of(page) == self {
                return true;
            }
            page[position] ^= wrong_bits;
        }
        false
    }
}

/// Runs the CRC-32C of an error backwards over `bytes` error-free bytes.
pub(crate) fn rewind(syndrome: u32, bytes: usize) -> u32 {
    (0..bytes * u8::BITS as usize)
        .fold(syndrome, |crc, _| if crc >> 31 == 1 { (crc ^ CASTAGNOLI) << 1 | 1 } else { crc << 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_byte_is_corrected_and_two_are_not() {
        let page: Vec<u8> = (0..4096_u32).map(|n| (n * 31 % 251) as u8).collect();
        let sum = PageSum::of(&page);
        for position in (0..page.len()).step_by(13).chain([page.len() - 1]) {
            let mut damaged = page.clone();
            damaged[position] ^= (position % 255) as u8 + 1;
            assert!(!sum.matches(&damaged));
            let mut twice = damaged.clone();
            twice[(position + 1) % page.len()] ^= 1;
            let before = twice.clone();
            assert!(sum.correct(&mut damaged) && damaged == page, "position {position}");
            assert!(!sum.correct(&mut twice) && twice == before, "position {position}");
        }
    }

    #[test]
    fn a_sum_has_both_crcs() {
        // The check values from the catalogue of CRC algorithms.
        let sum = PageSum::of(b"123456789");
        assert_eq!((sum, sum.crc32c()), (PageSum(0xe306_9283_cbf4_3926), 0xe306_9283));
        assert!(PageSum::of(b"").matches(b"") && !PageSum::NONE.matches(b""), "both CRCs of no bytes are 0");
    }

    #[test]
    fn a_correction_that_the_second_crc_does_not_confirm_is_undone() {
        let sum = PageSum(PageSum::of(b"123456789").0 ^ 1);
        let mut page = *b"1234x6789";
        assert!(!sum.correct(&mut page));
        assert_eq!(&page, b"1234x6789");
    }
}
