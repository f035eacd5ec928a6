//! What came to purposes with feature level 3.

use super::{hold, hold_both};
use crate::{fixtures::*, *};

#[test]
fn purposes_that_others_deny_too() {
    let mut driven = Driven::at_level(3);
    let put = PutPurpose {
        request_id: driven.next_request_id(),
        purpose: Purpose {
            also_denied_by: names(&["marketing.phone", "sale"]),
            ..purpose("marketing.sms")
        },
    };
    let date = DatePurposes {
        purposes: vec![(name("sale"), 1), (name("games"), 7)],
    };
    for (file, body) in [
        ("command-purpose-also-denied-by", Body::PutPurpose(put)),
        ("command-date-purposes", Body::DatePurposes(date)),
    ] {
        let command = driven.command(body.clone());
        hold_both(file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
    }
    let event = driven.events.last().unwrap();
    let file = "leaf-purpose-also-denied-by";
    hold_both(file, event, &event.encode(), Event::decode);
    // Behind the header.
    let purposes = driven.state.chunks().nth(1).unwrap();
    hold("snapshot-purposes-3", &purposes);
    hold("state-hash-purposes-3", &driven.state.hash());
}

#[test]
fn what_was_removed() {
    let mut driven = Driven::at_level(3);
    driven.add_namespace("other").unwrap();
    let remove = RemoveNamespace {
        request_id: driven.next_request_id(),
        namespace: Namespace::parse("other").unwrap(),
    };
    let mistaken = RemovePurpose {
        request_id: driven.next_request_id(),
        purpose: name("marketing.phone"),
    };
    for (what, body) in [
        ("namespace", Body::RemoveNamespace(remove)),
        ("purpose", Body::RemovePurpose(mistaken)),
    ] {
        let command = driven.command(body.clone());
        let file = format!("command-remove-{what}");
        hold_both(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
        let event = driven.events.last().unwrap();
        let file = format!("leaf-{what}-removed");
        hold_both(&file, event, &event.encode(), Event::decode);
    }
    for (number, section) in driven.state.chunks().skip(1).take(2).enumerate() {
        hold(&format!("snapshot-removed-{number}"), &section);
    }
    hold("state-hash-removed", &driven.state.hash());
}

#[test]
fn what_was_renamed() {
    let mut driven = Driven::at_level(3);
    let body = Body::RenamePurpose(RenamePurpose {
        request_id: driven.next_request_id(),
        purpose: name("marketing"),
        name: name("adverts"),
    });
    let command = driven.command(body.clone());
    let file = "command-rename-purpose";
    hold_both(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    let file = "leaf-purpose-renamed";
    hold_both(file, event, &event.encode(), Event::decode);
    let purposes = driven.state.chunks().nth(1).unwrap();
    hold("snapshot-purposes-renamed", &purposes);
    hold("state-hash-renamed", &driven.state.hash());
}
