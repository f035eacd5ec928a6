//! Client-side enforcement of schema floors (minimum schema versions). Without it, an outdated
//! service could bypass a floor by relying on another service's stamp.

use std::collections::HashMap;

use refrain_base::purpose_tree;
use refrain_proto::v1::ListPurposesResponse;

use super::denied::NoGoAhead;

/// The schema floors as of `revision`.
#[derive(Debug, Clone, Default)]
pub(super) struct Floors {
    revision: u64,
    registry: u32,
    global: u32,
    by_purpose: HashMap<String, u32>,
}

impl Floors {
    pub(super) fn from_registry(registry: ListPurposesResponse) -> Self {
        let purposes = registry.purposes.into_iter().flat_map(|purpose| {
            let names = purpose.former_names.into_iter().chain([purpose.name]);
            names.map(move |name| (name, purpose.schema_floor))
        });
        Self {
            revision: registry.revision,
            registry: registry.schema_version,
            global: registry.schema_floor,
            by_purpose: purposes.collect(),
        }
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Checks that a client built for schema version `built` may process data for `purpose`.
    pub(super) fn check(&self, purpose: &str, built: u32) -> Result<(), NoGoAhead> {
        if built > self.registry {
            let registry = self.registry;
            return Err(NoGoAhead::SchemaUnknown { built, registry });
        }
        if !self.by_purpose.contains_key(purpose) {
            return Err(NoGoAhead::PurposeUnknown);
        }
        let path = purpose_tree::path(purpose);
        let floors = path.filter_map(|name| self.by_purpose.get(name).copied());
        let needed = floors.fold(self.global, u32::max);
        if built < needed {
            return Err(NoGoAhead::SchemaTooOld { built, needed });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::Purpose;

    use super::*;

    fn floors(global: u32, purposes: &[(&str, u32)]) -> Floors {
        let purpose = |&(name, schema_floor): &(&str, u32)| Purpose {
            name: name.to_owned(),
            schema_floor,
            ..Purpose::default()
        };
        Floors::from_registry(ListPurposesResponse {
            purposes: purposes.iter().map(purpose).collect(),
            schema_version: 9,
            revision: 1,
            schema_floor: global,
        })
    }

    #[test]
    fn former_name_shares_floor_of_renamed_purpose() {
        let renamed = Purpose {
            name: "b".to_owned(),
            former_names: vec!["a".to_owned()],
            schema_floor: 3,
            ..Purpose::default()
        };
        let floors = Floors::from_registry(ListPurposesResponse {
            purposes: vec![renamed],
            schema_version: 9,
            ..ListPurposesResponse::default()
        });
        for name in ["a", "b"] {
            assert_eq!(floors.check(name, 3), Ok(()), "{name}");
            assert!(floors.check(name, 2).is_err(), "{name}");
        }
    }

    #[test]
    fn highest_ancestor_floor_applies() {
        let floors = floors(2, &[("a", 5), ("a.b", 3), ("a.b.c", 0), ("ab", 0), ("z", 8)]);
        for (purpose, needed) in [("a", 5), ("a.b", 5), ("a.b.c", 5), ("ab", 2), ("z", 8)] {
            let built = needed - 1;
            let expected = NoGoAhead::SchemaTooOld { built, needed };
            assert_eq!(floors.check(purpose, built), Err(expected), "{purpose}");
            assert_eq!(floors.check(purpose, needed), Ok(()), "{purpose}");
        }
        for unknown in ["", "a.c", "a.b.c.d", "b", "*"] {
            let expected = Err(NoGoAhead::PurposeUnknown);
            assert_eq!(floors.check(unknown, 9), expected, "{unknown}");
        }
        let expected = NoGoAhead::SchemaUnknown { built: 10, registry: 9 };
        assert_eq!(floors.check("z", 10), Err(expected));
    }
}
