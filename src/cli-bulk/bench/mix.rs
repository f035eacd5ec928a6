//! Weighted mix of call types for `--mix`.

use rand::{
    Rng,
    distr::{Distribution as _, weighted::WeightedIndex},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallKind {
    Check,
    OptOut,
    BatchCheck,
}

impl CallKind {
    pub const ALL: [Self; 3] = [Self::Check, Self::OptOut, Self::BatchCheck];

    /// Returns the name used in `--mix` and in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Check => "check",
            Self::OptOut => "opt-out",
            Self::BatchCheck => "batch-check",
        }
    }
}

/// Relative weight of each call type, in the order of [`CallKind::ALL`].
#[derive(Debug, Clone, PartialEq)]
pub struct CallMix(WeightedIndex<u32>);

impl CallMix {
    const MAX_WEIGHT: u32 = 1_000_000;

    /// Parses a list such as `check=95,opt-out=5`. Omitted call types have weight 0.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut weights = [None::<u32>; 3];
        for item in text.split(',') {
            let (name, weight) = item
                .split_once('=')
                .ok_or("expected CALL=WEIGHT pairs, such as check=95,opt-out=5")?;
            let name = name.trim();
            let index = CallKind::ALL.iter().position(|kind| kind.name() == name);
            let index = index.ok_or_else(|| {
                format!("unknown call `{name}`; expected check, opt-out or batch-check")
            })?;
            let weight = weight.trim().parse().ok().filter(|weight| *weight <= Self::MAX_WEIGHT);
            let weight = weight.ok_or_else(|| {
                format!("the weight of `{name}` must be an integer from 0 to {}", Self::MAX_WEIGHT)
            })?;
            if weights[index].replace(weight).is_some() {
                return Err(format!("`{name}` is listed twice"));
            }
        }
        let weights = weights.map(Option::unwrap_or_default);
        let mix = WeightedIndex::new(weights);
        mix.map(Self).map_err(|_| "at least one call must have a weight above 0".to_owned())
    }

    /// Returns the call types with a nonzero weight.
    pub fn kinds(&self) -> impl Iterator<Item = CallKind> {
        let weights = CallKind::ALL.into_iter().zip(self.0.weights());
        weights.filter_map(|(kind, weight)| (weight > 0).then_some(kind))
    }

    pub fn pick(&self, rng: &mut impl Rng) -> CallKind {
        CallKind::ALL[self.0.sample(rng)]
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::SmallRng};

    use super::*;

    #[test]
    fn pick_follows_weights() {
        let mix = CallMix::parse("check=3, opt-out=1,batch-check=0").unwrap();
        assert!(mix.kinds().eq([CallKind::Check, CallKind::OptOut]));
        let mut rng = SmallRng::seed_from_u64(1);
        let picked: Vec<CallKind> = (0..4_000).map(|_| mix.pick(&mut rng)).collect();
        let count = |kind| picked.iter().filter(|picked_kind| **picked_kind == kind).count();
        assert!((2_800..3_200).contains(&count(CallKind::Check)));
        assert_eq!(count(CallKind::Check) + count(CallKind::OptOut), 4_000);
    }

    #[test]
    fn invalid_mix_is_rejected_with_reason() {
        for (input, expected) in [
            ("", "such as check=95"),
            ("check", "such as check=95"),
            ("check=1,", "such as check=95"),
            ("checks=1", "unknown call `checks`"),
            ("check=-1", "must be an integer"),
            ("check=0.5", "must be an integer"),
            ("check=1000001", "must be an integer"),
            ("check=1,check=2", "twice"),
            ("check=0,opt-out=0", "above 0"),
        ] {
            let message = CallMix::parse(input).unwrap_err();
            assert!(message.contains(expected), "{input}: {message}");
        }
    }
}
