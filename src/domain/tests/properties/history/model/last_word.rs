//! "The address has the last word" and "A new address keeps a resubscription".

use super::super::steps::{Check, Id, Purpose};
use super::checks::{ORDER, View, path, strictest};
use crate::Reason;

/// Returns the correct reasons. The model knows neither whether a number has connected two people
/// nor when an address inherited an opt-out, so it accepts both answers if these matter.
pub fn reasons(views: &[View], check: &Check) -> Vec<Reason> {
    let plain = strictest(views, check);
    if matches!(plain[..], [Reason::OptedIn | Reason::DefaultAllow]) {
        return plain;
    }
    let rank = |reasons: &[Reason]| ORDER.iter().position(|one| *one == reasons[0]).max(Some(1));
    let answer = |is_contested, earlier| match extended(views, check, is_contested, earlier) {
        Some(views) if rank(&strictest(&views, check)) >= rank(&plain) => strictest(&views, check),
        _ => plain.clone(),
    };
    let mut reasons = answer(false, None);
    if check.purpose == Purpose::Sms && views.iter().any(|view| view.may_be_contested) {
        reasons.extend(answer(true, None));
    }
    if check.purpose == Purpose::Mail {
        let all = check.ids.iter().zip(views);
        let addresses: Vec<_> =
            all.filter(|(id, view)| id.kind() == "email" && !view.is_placeholder).collect();
        if let [(_, address)] = addresses[..]
            && address.opted_out_at(check.purpose) > 0
            && let [earlier] = &address.linked_addresses[..]
        {
            reasons.extend(answer(false, Some(earlier)));
        }
    }
    reasons
}

/// Returns the views of the addresses, and of each other identifier with each address's consents.
/// An `earlier` address with a consent stands in for the only one in the check.
fn extended(
    views: &[View],
    check: &Check,
    is_contested: bool,
    earlier: Option<&View>,
) -> Option<Vec<View>> {
    let deciding = match check.purpose {
        Purpose::Mail => "email",
        Purpose::Sms => "phone",
        _ => return None,
    };
    let real = check.ids.iter().copied().zip(views).filter(|(_, view)| !view.is_placeholder);
    let (addresses, others): (Vec<_>, Vec<_>) = real.partition(|(id, _)| id.kind() == deciding);
    let mut result: Vec<View> = addresses.iter().map(|(_, view)| (*view).clone()).collect();
    let mut givers = result.clone();
    if let Some(earlier) = earlier {
        givers[0] = View { opt_outs: earlier.wishes, ..earlier.clone() };
        if givers[0].has_consent(check.purpose) {
            result[0].opt_outs = result[0].own_opt_outs;
        }
    }
    let all_consent = givers.iter().all(|view| view.has_consent(check.purpose));
    let consenting = others.iter().filter(|(_, view)| view.has_consent(check.purpose));
    let consenting: Vec<Id> = consenting.map(|(id, _)| *id).collect();
    for address in &givers {
        for (id, other) in &others {
            let mut view = View { opt_outs: other.wishes, ..(*other).clone() };
            let is_erased = other.is_erased && other.opted_out_at(Purpose::All) > 0;
            for step in path(check.purpose).iter().map(|step| *step as usize) {
                let named = if is_contested {
                    &[Id::Account, Id::Email]
                } else {
                    &address.companions[step][..]
                };
                let at = address.consents[step];
                if all_consent
                    && !is_erased
                    && counts_for(*id, named, &consenting)
                    && at > view.ended[step]
                {
                    view.consents[step] = view.consents[step].max(at);
                    (view.ended[step], view.unconfirmed[step]) = (0, 0);
                }
            }
            result.push(view);
        }
    }
    (!addresses.is_empty() && addresses.len() < views.len()).then_some(result)
}

/// "A consent does not count for someone else."
fn counts_for(other: Id, named: &[Id], consenting: &[Id]) -> bool {
    let is_personal = |id: &&Id| matches!(id.kind(), "account" | "email");
    let owners: Vec<&str> = named.iter().filter(is_personal).map(|id| id.kind()).collect();
    match other.kind() {
        "account" if owners.contains(&"account") => false,
        "account" | "email" => {
            owners.is_empty() || consenting.iter().any(|id| owners.contains(&id.kind()))
        }
        _ => true,
    }
}
