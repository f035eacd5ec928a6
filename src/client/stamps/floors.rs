//! The schema floors: a program that is too old for a purpose gets no go-ahead by a stamp either.

use std::collections::HashMap;

use refrain_base::purpose_tree;
use refrain_proto::v1::ListPurposesResponse;

use super::denied::NoGoAhead;

/// The floors as of `revision`.
#[derive(Debug, Clone, Default)]
pub(super) struct Floors {
    revision: u64,
    registry: u32,
    of_all: u32,
    of_purposes: HashMap<String, u32>,
}

impl Floors {
    pub(super) fn of(registry: ListPurposesResponse) -> Self {
        let purposes = registry.purposes.into_iter().flat_map(|it| {
            let names = it.former_names.into_iter().chain([it.name]);
            names.map(move |name| (name, it.schema_floor))
        });
        Self {
            revision: registry.revision,
            registry: registry.schema_version,
            of_all: registry.schema_floor,
            of_purposes: purposes.collect(),
        }
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether a program that was built for the schema version `built` may process for a purpose.
    pub(super) fn admit(&self, purpose: &str, built: u32) -> Result<(), NoGoAhead> {
        if built > self.registry {
            let registry = self.registry;
            return Err(NoGoAhead::SchemaUnknown { built, registry });
        }
        if !self.of_purposes.contains_key(purpose) {
            return Err(NoGoAhead::PurposeUnknown);
        }
        let path = purpose_tree::path(purpose);
        let floors = path.filter_map(|name| self.of_purposes.get(name).copied());
        let needed = floors.fold(self.of_all, u32::max);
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

    fn floors(of_all: u32, purposes: &[(&str, u32)]) -> Floors {
        let purpose = |&(name, schema_floor): &(&str, u32)| Purpose {
            name: name.to_owned(),
            schema_floor,
            ..Purpose::default()
        };
        Floors::of(ListPurposesResponse {
            purposes: purposes.iter().map(purpose).collect(),
            schema_version: 9,
            revision: 1,
            schema_floor: of_all,
        })
    }

    #[test]
    fn a_former_name_has_the_floor_of_its_purpose() {
        let renamed = Purpose {
            name: "b".to_owned(),
            former_names: vec!["a".to_owned()],
            schema_floor: 3,
            ..Purpose::default()
        };
        let floors = Floors::of(ListPurposesResponse {
            purposes: vec![renamed],
            schema_version: 9,
            ..ListPurposesResponse::default()
        });
        for name in ["a", "b"] {
            assert_eq!(floors.admit(name, 3), Ok(()), "{name}");
            assert!(floors.admit(name, 2).is_err(), "{name}");
        }
    }

    #[test]
    fn the_highest_floor_above_a_purpose_counts() {
        let floors = floors(
            2,
            &[("a", 5), ("a.b", 3), ("a.b.c", 0), ("ab", 0), ("z", 8)],
        );
        for (purpose, needed) in [("a", 5), ("a.b", 5), ("a.b.c", 5), ("ab", 2), ("z", 8)] {
            let built = needed - 1;
            let refused = NoGoAhead::SchemaTooOld { built, needed };
            assert_eq!(floors.admit(purpose, built), Err(refused), "{purpose}");
            assert_eq!(floors.admit(purpose, needed), Ok(()), "{purpose}");
        }
        for unknown in ["", "a.c", "a.b.c.d", "b", "*"] {
            let refused = Err(NoGoAhead::PurposeUnknown);
            assert_eq!(floors.admit(unknown, 9), refused, "{unknown}");
        }
        let refused = NoGoAhead::SchemaUnknown {
            built: 10,
            registry: 9,
        };
        assert_eq!(floors.admit("z", 10), Err(refused));
    }
}
