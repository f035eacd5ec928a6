//! The rule that keeps one principal from filling a table that all principals share.

/// Returns whether a principal that has `held` of a table's `used` entries may add another.
///
/// A principal can use three quarters of the capacity that the others leave free. Unlike a fixed
/// quota, this rule needs no knowledge of the number of principals, and a principal without entries
/// is rejected only if the table is full.
pub fn has_share(held: usize, used: usize, capacity: usize) -> bool {
    held < capacity.saturating_sub(used).saturating_mul(3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_principal_leaves_a_quarter_of_the_rest() {
        let mut used = 0;
        let shares = [(); 5].map(|()| {
            let held = (0..64).take_while(|held| has_share(*held, used + held, 64)).count();
            used += held;
            held
        });
        assert_eq!(shares, [48, 12, 3, 1, 0]);
    }
}
