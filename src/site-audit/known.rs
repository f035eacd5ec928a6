//! The built-in list of major advertising and analytics services.

use crate::purposes::{ADVERTISING, ANALYTICS};

/// A service's name, purposes, hosts and cookies. Hosts and cookies are inventory patterns,
/// separated by spaces.
pub type Vendor = (&'static str, &'static [&'static str], &'static str, &'static str);

#[rustfmt::skip]
pub const VENDORS: &[Vendor] = &[
    ("Google Ads", ADVERTISING,
        "doubleclick.net googleadservices.com googlesyndication.com googletagservices.com \
         adservice.google.com google.com/pagead google.com/ads google.com/ccm google.com/rmkt",
        "_gcl_* _gac_* __gads __gpi IDE"),
    ("Meta", ADVERTISING, "connect.facebook.net facebook.com/tr", "_fbp _fbc"),
    ("Microsoft Advertising", ADVERTISING, "bat.bing.com bat.bing.net c.bing.com adnxs.com",
        "_uetsid _uetvid MUID"),
    ("Amazon Ads", ADVERTISING, "amazon-adsystem.com", ""),
    ("TikTok", ADVERTISING, "analytics.tiktok.com", "_ttp"),
    ("LinkedIn", ADVERTISING, "snap.licdn.com ads.linkedin.com", "li_fat_id"),
    ("Pinterest", ADVERTISING, "ct.pinterest.com s.pinimg.com/ct", "_pin_unauth _epik"),
    ("Snapchat", ADVERTISING, "tr.snapchat.com sc-static.net/scevent", "_scid"),
    ("X", ADVERTISING, "ads-twitter.com analytics.twitter.com t.co/i/adsct", ""),
    ("Reddit", ADVERTISING, "alb.reddit.com redditstatic.com/ads", "_rdt_uuid"),
    ("Criteo", ADVERTISING, "criteo.com criteo.net", "cto_bundle"),
    ("The Trade Desk", ADVERTISING, "adsrvr.org", ""),
    ("Taboola", ADVERTISING, "taboola.com", ""),
    ("Outbrain", ADVERTISING, "outbrain.com", ""),
    ("PubMatic", ADVERTISING, "pubmatic.com", ""),
    ("Magnite", ADVERTISING, "rubiconproject.com", ""),
    ("OpenX", ADVERTISING, "openx.net", ""),
    ("Index Exchange", ADVERTISING, "casalemedia.com", ""),
    ("LiveRamp", ADVERTISING, "rlcdn.com", ""),
    ("Quantcast", ADVERTISING, "quantserve.com", "__qca"),
    ("AdRoll", ADVERTISING, "adroll.com", "__adroll_fpc"),
    ("Adobe Advertising", ADVERTISING, "demdex.net everesttech.net", ""),
    ("Google Analytics", ANALYTICS, "google-analytics.com analytics.google.com", "_ga _ga_* _gid _gat*"),
    ("Google Tag Manager", ANALYTICS, "googletagmanager.com", ""),
    ("Adobe Analytics", ANALYTICS, "omtrdc.net 2o7.net", "s_cc s_vi s_fid"),
    ("Microsoft Clarity", ANALYTICS, "clarity.ms", "_clck _clsk"),
    ("Hotjar", ANALYTICS, "hotjar.com hotjar.io", "_hj*"),
    ("Mixpanel", ANALYTICS, "mixpanel.com mxpnl.com", "mp_*_mixpanel"),
    ("Amplitude", ANALYTICS, "amplitude.com", ""),
    ("Segment", ANALYTICS, "cdn.segment.com api.segment.io", "ajs_anonymous_id ajs_user_id"),
    ("FullStory", ANALYTICS, "fullstory.com", "fs_uid"),
    ("Comscore", ANALYTICS, "scorecardresearch.com", ""),
    ("Refrain demo", &["sale", "sharing"], "", "demo_tracker"),
];
