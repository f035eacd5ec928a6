//! Proposal fixtures.

use refrain_base::clock::{Clock as _, Entropy as _, SystemClock, SystemEntropy};
use refrain_domain::{
    Body, IdentifierType, Namespace, Principal, Proposal, PurposeName, RequestId, SetPreference,
    SubjectToken, Token,
};

pub fn token(subject: u8) -> SubjectToken {
    SubjectToken::new(
        IdentifierType::parse("email").unwrap(),
        Token { generation: 1, bytes: [subject; 16] },
    )
}

pub fn request_id() -> RequestId {
    let mut random = [0; 10];
    SystemEntropy.fill(&mut random);
    RequestId::new(SystemClock.now(), random)
}

pub fn proposal(body: Body) -> Proposal {
    Proposal { principal: Principal::parse("test").unwrap(), body }
}

pub fn opt_out(subject: u8) -> Proposal {
    proposal(Body::SetPreference(SetPreference::new_opt_out(
        request_id(),
        Namespace::default_namespace(),
        vec![token(subject)],
        vec![PurposeName::parse("analytics").unwrap()],
        refrain_domain::Signal::User,
    )))
}
