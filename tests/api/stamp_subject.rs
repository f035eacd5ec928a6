//! A stamp is valid only for the person that it was issued for.

use refrain::proto::v1::{Decision, Identifier, VerifyStampRequest, identifier};
use test_support::builders::email;
use tonic::Code;

use super::{
    stamp::{ADA, NEWS, stamped, stamps},
    support::{Node, assert_rejected},
};

#[tokio::test]
async fn another_subjects_stamp_does_not_verify() {
    let node = Node::start().await;
    let graces = stamped(&node, "grace@example.com", NEWS).await.stamp;
    let request_for = |identifiers: Vec<Identifier>| VerifyStampRequest {
        stamp: graces.clone(),
        purpose: NEWS.to_owned(),
        identifiers,
        ..VerifyStampRequest::default()
    };
    let verify = async |identifiers| {
        let response = stamps(&node.channel).verify(request_for(identifiers)).await;
        response.map(tonic::Response::into_inner)
    };
    let grace = email("grace@example.com");
    let response = verify(vec![grace.clone()]).await.expect("the subject matches");
    assert_eq!(response.decision(), Decision::Allow);
    // The person can also be identified by the subject token that a message would carry.
    let [token] = response.tokens.as_slice() else {
        panic!("{response:?}");
    };
    let form = Some(identifier::Form::Token(token.clone()));
    let r#type = "email".to_owned();
    let by_token = Identifier { r#type, form };
    assert!(verify(vec![by_token]).await.is_ok());
    for others in [vec![email(ADA)], vec![grace, email(ADA)]] {
        let response = verify(others).await;
        assert_rejected(response, Code::InvalidArgument, "STAMP_SUBJECT_DIFFERS");
    }
    let many = (0..17).map(|number| email(&format!("{number}@example.com")));
    let response = verify(many.collect()).await;
    assert_rejected(response, Code::InvalidArgument, "TOO_MANY_IDENTIFIERS");
}
