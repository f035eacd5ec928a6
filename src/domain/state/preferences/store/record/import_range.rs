//! The imports that wrote a record or a link, which an undo needs.

use std::collections::BTreeSet;

use crate::limits;

/// The sequence numbers of the first and last imports that wrote a preference record or an
/// identifier link. An import without a sequence number cannot be undone. If any such import wrote
/// the record or link, both numbers are 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportRange(pub u64);

impl ImportRange {
    /// Returns the range `before` extended to include import `number`.
    pub fn including(before: Option<Self>, number: u32) -> Self {
        let (first, last) = before.map_or((number, number), Self::numbers);
        if first == 0 || number == 0 {
            return Self(0);
        }
        Self(u64::from(first.min(number)) << 20 | u64::from(last.max(number)))
    }

    /// Returns the smallest range that includes both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        let (first, last) = other.numbers();
        Self::including(Some(Self::including(Some(self), first)), last)
    }

    pub fn is_permanent(self) -> bool {
        self.0 == 0
    }

    /// Returns whether import `number` is in the range. A permanent range contains every import.
    pub fn contains(self, number: u32) -> bool {
        let (first, last) = self.numbers();
        self.is_permanent() || (first..=last).contains(&number)
    }

    pub fn starts_after(self, number: u32) -> bool {
        self.numbers().0 > number
    }

    fn numbers(self) -> (u32, u32) {
        let number = |bits: u64| u32::try_from(bits & u64::from(limits::MAX_IMPORTS_PER_LIST));
        (number(self.0 >> 20).unwrap_or_default(), number(self.0).unwrap_or_default())
    }

    pub fn are_all_undone(self, undone: &BTreeSet<u32>) -> bool {
        let (first, last) = self.numbers();
        first > 0 && (first..=last).all(|number| undone.contains(&number))
    }
}
