//! A set of small numbers.

/// One bit per number, up to the highest ever inserted.
#[derive(Debug, Default)]
pub(super) struct BitSet(Vec<u64>);

impl BitSet {
    #[inline]
    pub(super) fn contains(&self, number: u32) -> bool {
        self.0.get(number as usize / 64).is_some_and(|word| *word & (1_u64 << (number % 64)) != 0)
    }

    /// Returns whether the number was in the set before.
    #[inline]
    pub(super) fn set(&mut self, number: u32, is_member: bool) -> bool {
        let (at, bit) = (number as usize / 64, 1_u64 << (number % 64));
        if at >= self.0.len() {
            self.0.resize(at + 1, 0);
        }
        let word = self.0.get_mut(at).expect("the set was just extended");
        let was_member = *word & bit != 0;
        *word = if is_member { *word | bit } else { *word & !bit };
        was_member
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        let words = self.0.iter().copied().zip(0_u32..).filter(|(word, _)| *word != 0);
        words.flat_map(|(word, at)| {
            (0..64_u32).filter(move |bit| word & (1_u64 << *bit) != 0).map(move |bit| at * 64 + bit)
        })
    }
}
