//! Checks that the shortcut for imported rows about new subjects matches the general path.

use proptest::prelude::*;

use super::player::Player;
use super::script::{NAMESPACES, PURPOSES, scripts};
use crate::{fixtures::*, outcome::Applied, state::IGNORE_ROW_PLANS, *};

/// Returns an address and two spellings of a number, whose last digits may be in use.
fn address_and_number([address, number, alternate, digits]: [u8; 4]) -> Vec<SubjectToken> {
    let phone = |number| SubjectToken { identifier_type: IdentifierType::PHONE, ..subject(number) };
    let mut tokens = vec![subject(address), phone(number), phone(alternate)];
    tokens[2].role = TokenRole::Alternate;
    tokens[1].suffix = Some(Box::new(crate::token::Suffix {
        calling_code: 1,
        token: subject(digits).token.bytes,
        parent_token: None,
    }));
    tokens
}

/// Generates rows with few distinct purposes, about subjects that a script may or may not know.
fn rows() -> impl Strategy<Value = Vec<ImportRow>> {
    let tokens = prop_oneof![
        8 => (0..40_u8).prop_map(|number| vec![subject(number)]),
        2 => (0..40_u8).prop_map(|number| {
            let identifier_type = IdentifierType::parse("phone").unwrap();
            vec![SubjectToken { identifier_type, ..subject(number) }]
        }),
        1 => (0..20_u8, 20..40_u8).prop_map(|(one, other)| subjects(&[one, other])),
        8 => any::<[u8; 4]>().prop_map(address_and_number),
    ];
    let offsets = prop::option::of(0..200_000_u64);
    (0..PURPOSES.len(), 1..3_usize).prop_flat_map(move |(usual, count)| {
        let purpose = prop_oneof![6 => Just(usual), 1 => 0..PURPOSES.len()];
        let row = (tokens.clone(), purpose, offsets.clone());
        let row = row.prop_map(move |(tokens, purpose, offset)| ImportRow::OptOut {
            tokens,
            purposes: names(&PURPOSES[purpose..PURPOSES.len().min(purpose + count)]),
            expressed_at: offset.map(|offset| Millis(START + offset)),
            children: Vec::new(),
            is_bounce: false,
        });
        prop::collection::vec(row, 1..40)
    })
}

proptest! {
    #![proptest_config(super::cases(512))]

    #[test]
    fn planned_rows_match_the_general_path(
        script in scripts(),
        level in prop_oneof![4..=FEATURE_LEVEL, Just(FEATURE_LEVEL)],
        links in prop::collection::vec((0..20_u8, 20..40_u8), 0..4),
        chunks in prop::collection::vec((0..NAMESPACES.len(), 0..2_u8, rows()), 1..4),
    ) {
        let mut player = Player::at_level(level);
        for step in &script {
            if let Some(command) = player.command(step) {
                // Rejected commands are part of a realistic history.
                let _ = player.driven.apply(&command);
            }
        }
        for (one, other) in links {
            let link = Body::LinkIdentifiers(LinkIdentifiers {
                request_id: player.driven.next_request_id(),
                namespace: Namespace::default_namespace(),
                tokens: subjects(&[one, other]),
                children: Vec::new(), region: None, may_allow: false });
            let command = player.driven.command(link);
            let _ = player.driven.apply(&command);
        }
        let mut general = player.driven.state.clone();
        for (namespace, list, rows) in chunks {
            let chunk = ImportChunk {
                import_id: player.driven.next_request_id(),
                namespace: Namespace::parse(NAMESPACES[namespace]).unwrap(),
                schema_version: 0,
                first_row: 0,
                rows,
                list: Some(ListName::parse(&format!("list{list}")).unwrap()),
                complete: None,
            };
            let command = player.driven.command(Body::ImportChunk(chunk));
            let planned = player.driven.state.apply(&command);
            IGNORE_ROW_PLANS.set(true);
            let expected = general.apply(&command);
            IGNORE_ROW_PLANS.set(false);
            let leaves = |applied: &Applied| -> Vec<_> {
                applied.events.iter().map(|(event, _)| event.encode()).collect()
            };
            prop_assert_eq!(&planned.reply, &expected.reply);
            prop_assert_eq!(leaves(&planned), leaves(&expected));
            prop_assert_eq!(player.driven.state.hash(), general.hash());
        }
        prop_assert!(player.driven.state.chunks().eq(general.chunks()));
    }
}
