//! Compares the count of people with one check per person and purpose.

use crate::{fixtures::*, *};

const PURPOSES: [&str; 5] = ["*", "marketing", "marketing.email", "sale", "ai_training"];

#[test]
fn census_matches_one_check_per_person() {
    let mut harness = StateHarness::new();
    // Every third person has two identifiers, which the first request links.
    let people: Vec<Vec<u8>> =
        (0..60).map(|n| if n % 3 == 0 { vec![n, 100 + n] } else { vec![n] }).collect();
    for step in 0..150_usize {
        harness.now += 1_000;
        let (person, purpose) = (&people[step * 7 % 60], PURPOSES[step * step / 3 % 5]);
        let named = if step < 60 { person } else { &person[person.len() - 1..] };
        match step % 7 {
            0 | 1 if purpose != "*" => harness.opt_in(named, &[purpose]),
            2 if step >= 60 => harness.gpc(named),
            3 if step >= 60 => {
                let chunk = ImportChunk {
                    import_id: harness.next_request_id(),
                    namespace: Namespace::default_namespace(),
                    schema_version: 0,
                    first_row: 0,
                    rows: vec![ImportRow::OptOut {
                        tokens: subjects(named),
                        purposes: names(&[purpose]),
                        expressed_at: None,
                        children: Vec::new(),
                        is_bounce: false,
                    }],
                    list: Some(ListName::parse("crm").unwrap()),
                    complete: None,
                };
                harness.send(Body::ImportChunk(chunk))
            }
            _ => harness.opt_out(named, &[purpose]),
        }
        .unwrap();
    }

    let mut expected = PeopleCounts::default();
    for person in &people {
        let mut opted_out = false;
        for purpose in harness.state.registry().purposes() {
            let column = match harness.reason(person, purpose.name.as_str()) {
                Reason::OptedOut => 0,
                Reason::OptedIn => 1,
                _ => continue,
            };
            opted_out |= column == 0;
            expected.purposes.entry(purpose.name.clone()).or_default()[column] += 1;
        }
        expected.opted_out += u64::from(opted_out);
    }
    assert!((30..60).contains(&expected.opted_out), "{expected:?}");
    assert!(expected.purposes[&name("marketing.email")][1] > 0);
    let counted = harness.state.count_people(Millis(harness.now)).unwrap();
    assert_eq!(Vec::from_iter(counted), [(Namespace::default_namespace(), expected)]);
}

#[test]
fn unlinked_identifier_with_alternate_tokens_counts_once() {
    let (key, namespace) = (TokenKey::new([7; 32]), Namespace::default_namespace());
    let tokenizer = Tokenizer {
        types: &crate::TypeRules::default(),
        key: &key,
        namespace: &namespace,
        parent: None,
        country: None,
    };
    let mut harness = StateHarness::new();
    for (id, purpose) in [
        ("6D92078A-8246-4BA4-AE5B-76104861E7DC", "sale"),
        ("6d92078a-8246-4ba4-ae5b-76104861e7dc", "marketing"),
        ("00000000-8246-4ba4-ae5b-76104861e7dc", "sale"),
    ] {
        let device = IdentifierRef { r#type: "device", form: Some(FormRef::Value(id)) };
        let mut set = harness.preference(Change::OptOut, &[], &[purpose]);
        set.tokens = tokenizer.tokens(&[device]).unwrap();
        assert_eq!(set.tokens.len(), 3);
        harness.send(Body::SetPreference(set)).unwrap();
    }
    let counted = &harness.state.count_people(Millis(harness.now)).unwrap()[&namespace];
    assert_eq!(counted.opted_out, 2);
    assert_eq!(counted.purposes[&name("marketing")], [1, 0]);
}
