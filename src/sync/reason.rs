//! The meaning of the reason for a decision to the connectors.

use refrain_proto::v1::Reason;

/// Returns whether a denial is an opt-out. Providers receive no other denials.
pub fn is_opt_out(reason: Reason) -> bool {
    match reason {
        Reason::OptedOut => true,
        Reason::Unspecified
        | Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Essential
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::Bounced
        | Reason::ConsentEnded => false,
    }
}

/// Returns whether the purpose is allowed for everyone, so that its mail needs no check.
pub fn is_essential(reason: Reason) -> bool {
    match reason {
        Reason::Essential => true,
        Reason::Unspecified
        | Reason::OptedOut
        | Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::Bounced
        | Reason::ConsentEnded => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounce_is_not_an_opt_out() {
        assert!(is_opt_out(Reason::OptedOut));
        assert!(!is_opt_out(Reason::Bounced));
    }
}
