//! Simulates a retailer's customers, and compares each answer with the person's latest wish.
//!
//! The retailer follows the integration guide: it links and checks a customer's account, address
//! and number. Its unsubscribe link, newsletter form and text gateway know only one of them.

use std::collections::BTreeSet;

use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

use super::family::Family;
use crate::Change::{OptIn, OptOut};
use crate::{fixtures::*, *};

const CUSTOMERS: usize = 60;
const STEPS: usize = 400;
const SHOP: &str = "solo";

#[derive(Debug, Clone, Copy)]
struct Settings {
    level: u32,
    denies_by_default: bool,
    /// Whether the newsletter form uses a double opt-in.
    confirms: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Channel {
    Email,
    Sms,
}

impl Channel {
    fn purpose(self) -> &'static str {
        ["marketing.email", "marketing.sms"][self as usize]
    }
}

struct Customer {
    account: String,
    /// The address of each channel.
    addresses: [String; 2],
    /// The latest wish for each channel.
    wishes: [Option<Change>; 2],
    /// The identifiers that have opted out of email, and have not opted in since.
    unsubscribed: BTreeSet<String>,
}

impl Customer {
    fn record(&self) -> String {
        format!("{} {}", self.account, self.addresses.join(" "))
    }

    fn has(&self, channel: Channel) -> bool {
        !self.addresses[channel as usize].starts_with("noemail")
    }
}

/// The checks after each step, by the wish of the customer.
#[derive(Debug, Default)]
struct Score {
    refusals: u32,
    wrong_allows: u32,
    consents: u32,
    wrong_denies: u32,
}

struct Retailer {
    family: Family,
    settings: Settings,
    rng: SmallRng,
}

impl Retailer {
    fn new(settings: Settings, seed: u64) -> Self {
        let mut family = Family::at_level(settings.level);
        for channel in [Channel::Email, Channel::Sms] {
            family
                .0
                .put(Purpose {
                    default_deny: settings.denies_by_default,
                    ..purpose(channel.purpose())
                })
                .unwrap();
        }
        Self { family, settings, rng: SmallRng::seed_from_u64(seed) }
    }

    /// One in ten customers gives no email address, so the clerk types a placeholder.
    fn enroll(&mut self, number: usize) -> Customer {
        let email = if self.rng.random_ratio(1, 10) {
            "noemail@".to_owned()
        } else {
            format!("c{number}@")
        };
        let customer = Customer {
            account: format!("card-{number}"),
            addresses: [email, format!("+120255501{number:02}")],
            wishes: [None; 2],
            unsubscribed: BTreeSet::new(),
        };
        self.family.set(OptIn, SHOP, &customer.record(), "analytics");
        customer
    }

    fn step(&mut self, customer: &mut Customer, channel: Channel) {
        let address = customer.addresses[channel as usize].clone();
        let (change, who) = match self.rng.random_range(0..20) {
            // The checkout and the account page.
            0..3 => (OptIn, customer.record()),
            3..5 => (OptOut, customer.account.clone()),
            // The unsubscribe link, or STOP.
            5..11 => (OptOut, address),
            // The newsletter form, or START.
            11..19 if channel == Channel::Email && self.settings.confirms => {
                self.family.ask_to_confirm(SHOP, &address, channel.purpose());
                if self.rng.random_ratio(1, 3) {
                    // Whoever typed the address has not confirmed it.
                    return;
                }
                (OptIn, address)
            }
            11..19 => (OptIn, address),
            _ if customer.has(Channel::Email) => return self.change_address(customer),
            _ => return,
        };
        self.family.set(change, SHOP, &who, channel.purpose());
        customer.wishes[channel as usize] = Some(change);
        if channel == Channel::Email {
            for identifier in who.split(' ') {
                match change {
                    OptOut => customer.unsubscribed.insert(identifier.to_owned()),
                    OptIn => customer.unsubscribed.remove(identifier),
                };
            }
        }
    }

    /// The old mailbox bounces, and the customer gives a new address. The shop records her consent
    /// for it only if the purpose denies by default.
    fn change_address(&mut self, customer: &mut Customer) {
        let purpose = Channel::Email.purpose();
        let is_bounce = self.family.0.state.feature_level() >= MIN_SERVED_LEVEL;
        self.family.import_row(SHOP, &customer.addresses[0], purpose, is_bounce);
        customer.addresses[0].insert_str(0, "new.");
        assert!(self.family.link(SHOP, &customer.record()));
        if self.settings.denies_by_default && customer.wishes[0] == Some(OptIn) {
            self.family.set(OptIn, SHOP, &customer.addresses[0], purpose);
        } else if self.settings.level >= Feature::LatestWish.level()
            && !customer.unsubscribed.is_empty()
        {
            // Only the old address had resubscribed, so the opt-out must deny the new one.
            customer.wishes[0] = Some(OptOut);
        }
    }

    fn check(&self, customer: &Customer, score: &mut Score) {
        for channel in [Channel::Email, Channel::Sms].into_iter().filter(|one| customer.has(*one)) {
            let allows = self.family.allows(SHOP, &customer.record(), channel.purpose());
            match customer.wishes[channel as usize] {
                Some(OptIn) => {
                    score.consents += 1;
                    score.wrong_denies += u32::from(!allows);
                }
                None if !self.settings.denies_by_default => {}
                Some(OptOut) | None => {
                    score.refusals += 1;
                    score.wrong_allows += u32::from(allows);
                }
            }
        }
    }
}

fn simulate(settings: Settings, seed: u64) -> Score {
    let (mut retailer, mut score) = (Retailer::new(settings, seed), Score::default());
    let mut customers: Vec<_> = (0..CUSTOMERS).map(|number| retailer.enroll(number)).collect();
    for _ in 0..STEPS {
        let customer = &mut customers[retailer.rng.random_range(0..CUSTOMERS)];
        let by_email = customer.has(Channel::Email) && retailer.rng.random_ratio(2, 3);
        retailer.step(customer, if by_email { Channel::Email } else { Channel::Sms });
        retailer.check(customer, &mut score);
    }
    for customer in &customers {
        retailer.check(customer, &mut score);
    }
    println!("{settings:?}: {score:?}");
    assert!(score.consents > 200 && score.refusals > 200);
    score
}

#[test]
fn answers_follow_wishes_in_both_directions() {
    for (seed, (denies_by_default, confirms)) in
        (1..).zip([(false, false), (false, true), (true, false), (true, true)])
    {
        for level in [19, FEATURE_LEVEL] {
            let score = simulate(Settings { level, denies_by_default, confirms }, seed);
            assert_eq!((score.wrong_allows, score.wrong_denies), (0, 0));
        }
    }
}

#[test]
fn level_18_denies_many_resubscriptions() {
    let score = simulate(Settings { level: 18, denies_by_default: false, confirms: false }, 1);
    assert!(score.wrong_allows == 0 && score.wrong_denies * 100 > score.consents * 25, "{score:?}");
}
