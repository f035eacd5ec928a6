//! The situations in which an audit visits a site.

use std::str::FromStr;

use serde::Serialize;

/// A kind of visitor. Each gets a fresh browser profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scenario {
    Control,
    Gpc,
    GpcReturning,
    GpcAfterConsent,
    OptOut,
    AccountControl,
    AccountGpc,
    AccountOptOut,
    SecondDevice,
}

impl Scenario {
    const ALL: [Self; 9] = [
        Self::Control,
        Self::Gpc,
        Self::GpcReturning,
        Self::GpcAfterConsent,
        Self::OptOut,
        Self::AccountControl,
        Self::AccountGpc,
        Self::AccountOptOut,
        Self::SecondDevice,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Gpc => "gpc",
            Self::GpcReturning => "gpc-returning",
            Self::GpcAfterConsent => "gpc-after-consent",
            Self::OptOut => "opt-out",
            Self::AccountControl => "account-control",
            Self::AccountGpc => "account-gpc",
            Self::AccountOptOut => "account-opt-out",
            Self::SecondDevice => "second-device",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Self::Control => "No opt-out",
            Self::Gpc => "Privacy signal",
            Self::GpcReturning => "Signal on a return visit",
            Self::GpcAfterConsent => "Signal after consent",
            Self::OptOut => "Opted out",
            Self::AccountControl => "Signed in, no opt-out",
            Self::AccountGpc => "Signed in, with signal",
            Self::AccountOptOut => "Signed in, opted out",
            Self::SecondDevice => "Second device",
        }
    }

    /// Describes the visitor as a noun phrase.
    pub(crate) fn visitor(self) -> &'static str {
        match self {
            Self::Control => "a visitor without an opt-out",
            Self::Gpc => "a visitor whose browser sends the Global Privacy Control signal",
            Self::GpcReturning => "a returning visitor with Global Privacy Control turned on",
            Self::GpcAfterConsent => {
                "a visitor with Global Privacy Control turned on after consent"
            }
            Self::OptOut => "a visitor who has opted out on the site",
            Self::AccountControl => "a signed-in visitor without an opt-out",
            Self::AccountGpc => "a signed-in visitor with Global Privacy Control turned on",
            Self::AccountOptOut => "a signed-in visitor who has opted out on the site",
            Self::SecondDevice => "a signed-in visitor who has opted out on another device",
        }
    }

    pub(crate) fn sends_gpc(self) -> bool {
        matches!(self, Self::Gpc | Self::GpcReturning | Self::GpcAfterConsent | Self::AccountGpc)
    }

    /// Returns whether the scenario's steps end with a visitor who has opted out.
    pub(crate) fn steps_opt_out(self) -> bool {
        self.control().is_some() && !self.sends_gpc()
    }

    /// Returns the scenario to compare this one with, or `None` if this one is a control.
    pub(crate) fn control(self) -> Option<Self> {
        match self {
            Self::Control | Self::AccountControl => None,
            Self::Gpc | Self::GpcReturning | Self::GpcAfterConsent | Self::OptOut => {
                Some(Self::Control)
            }
            Self::AccountGpc | Self::AccountOptOut | Self::SecondDevice => {
                Some(Self::AccountControl)
            }
        }
    }
}

impl FromStr for Scenario {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|known| known.name() == name);
        found.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("unknown scenario; expected one of {names}")
        })
    }
}
