//! Recognizes the columns that are about subscription, consent or suppression by their names.

use super::{markers, scope, words::Word};
use crate::columns::{has_only, has_word, is_in, name_words, simplified};

/// Words in the names of columns that say how a choice was made.
pub const ORIGINS: &str = "method origin source via";

/// Words in the names of columns with free text.
pub const PROSE: &str = "comment comments description feedback message note notes reason";

/// The meaning of a column's values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    Status,
    /// A flag such as `Do Not Email`.
    OptOutFlag,
    /// A flag such as `Accepts Marketing`.
    ConsentFlag,
    /// A flag for one cause of an opt-out, such as a complaint. If it is not set, the person may
    /// still have opted out.
    Cause,
    /// The time of or the reason for an opt-out.
    Detail,
    Event,
    /// The channel that a row is about.
    Channel,
    Message,
    /// Free text or tags, in which only an explicit opt-out counts.
    Annotation,
    /// A former status, or metadata.
    Unrelated,
    #[default]
    Unknown,
}

/// Words that do not change the meaning of a name.
const QUALIFIERS: &str = "all and any attributes bulk channels commercial communication \
    communications contact current customer data direct e flag for from global globally has is \
    list marketing member messages my of offers or personal portal promotional promotions \
    properties receive recipient subscriber to user";

const UNRELATED: &str = "before count default double former id initial ip link method name number \
    old original page prev previous previously prior rate score soft source title token total url \
    version";
/// Words that show that a column is not about the person's present choice.
const PAST: &str = "before default former initial old original prev previous previously prior";
const ANNOTATIONS: &str =
    "comment comments description feedback first last note notes reason tag tags";
const DETAILS: &str = "at date datetime on reason time timestamp";

/// Words for a date or a time, and the words that join them to the rest of a name.
pub const TIMES: &str = "am at data date datetime dato datum dt el em fecha gmt il le on op since \
    time timestamp ts utc when zeit zeitpunkt zeitstempel дата";
pub const PARTICLES: &str = "d da de del der di du la of the van";

/// Words in the names of columns that limit the scope of a choice.
pub const SCOPES: &str = "audience brand category channel group list liste newsletter notice \
    program publication purpose purposes shop site store subscription tenant topic version";

/// The endings of the name of a time that has no separators, such as `OPTOUTDATE`.
const TIME_ENDINGS: &str = "date dato datum edat edon etam outat outon time 日 日時 日期 时间";

/// Things other than processing that a person can accept or subscribe to.
const OTHER_SUBJECTS: &str = "plan policy privacy qualified terms tos";

const OPT_OUT_STEMS: &str = "abbestell abgemeldet abmeld afgemeld afmeld ausgetragen avmeld \
    avregistr baja blacklist blocked blocklist desabonn descadastr desinscri desuscri disiscri dnc \
    donot dont gesperrt nobulk noemail nomail nomarketing nosms optedout optout suppress \
    uitgeschreven uitschrij unsub werbesperre werbestop werbeverbot widerspruch wypis отпис 退订 \
    配信停止";

/// The words that can precede a stem in a name without separators, such as `EMAILOPTOUT`.
const PREFIXES: [&str; 8] =
    ["date", "email", "has", "is", "marketing", "newsletter", "sms", "werbe"];

/// The endings of the consent stems.
const ENDINGS: &str = "anmeldung d e ed ee ement en ent erlaubnis iert imiento s signup";
const OPT_OUT_WORDS: &str = "allow do don no not opt opted out t";

/// Words that reverse a name about consent, as in `Consent withdrawn`.
const NEGATIONS: &str = "disabled exclude excluded kein keine no not refus refused remove removed \
    revoked suspended withdrawn";

/// Words that suggest an opt-out flag, but are too vague for a rule.
const NEGATIVE_WORDS: &str = "banned bloctel ctps declined disabled disturb dnc dnd exclude \
    excluded halt mps muted objected objection oposicion opposition opposizione paused removed \
    robinson stop stopped suspended tps widerruf widerrufen";

/// Verbs that concern a record or a parcel instead of the person.
const RECORD_VERBS: &str = "bend change delete edit merge modify overwrite ship sync";

/// Words for having been compared with a suppression list.
const CLEARANCES: &str =
    "check checked clear cleared exempt exemption override passed safe scrub scrubbed washed";

const CAUSE_STEMS: &str = "complain hardbounce spam";
const CONSENT_STEMS: &str = "abonn consent contactable einwilligung emailable mailable marketing \
    newsletter optedin optin permission subscribe subscription werbe werbung";
const CONSENT_WORDS: &str = "accept accepted accepts allow allowed allows buyer can erlaubt in ok \
    opt opted wants";
const STATUS_WORDS: &str = "estado etat state stato status statut";

/// Maximum length of a compound word that is split into its parts.
const COMPOUND_BYTES_MAX: usize = 48;

/// The words of a column name.
struct Name(Vec<String>);

impl Name {
    fn has(&self, list: &str) -> bool {
        self.0.iter().any(|word| is_in(list, word))
    }

    /// Returns whether one of `stems` starts at a word, so that `adoption` does not match `optin`.
    /// A stem may span several words.
    fn has_stem(&self, stems: &str) -> bool {
        let starts = |text: &str| stems.split_whitespace().any(|stem| text.starts_with(stem));
        let (joined, mut start) = (self.0.concat(), 0);
        self.0.iter().any(|word| {
            let tail = &joined[start..];
            start += word.len();
            let mut unprefixed = PREFIXES.iter().filter_map(|prefix| tail.strip_prefix(prefix));
            !tail.starts_with("subscriber") && (starts(tail) || unprefixed.any(starts))
        })
    }

    /// Returns whether the name has an opt-out stem. `Do Not Modify` does not count, because it
    /// prohibits nothing that concerns the person.
    fn is_opt_out(&self) -> bool {
        self.has_stem(OPT_OUT_STEMS) && !(self.has_stem("donot dont") && self.has(RECORD_VERBS))
    }

    /// Returns whether another word reverses an opt-out, as in `Not Opted Out` or `DNC Clear`.
    fn is_negated_opt_out(&self) -> bool {
        let negation = self.0.iter().position(|word| word == "never" || word == "not");
        let tail = negation.map(|at| Self(self.0[at + 1..].to_vec()));
        (!self.has_stem("donot") && tail.is_some_and(|tail| tail.has_stem(OPT_OUT_STEMS)))
            || (self.has(CLEARANCES) && self.has_stem("blacklist blocklist dnc suppression"))
    }

    /// Returns whether every word is about consent. An unknown part of a compound word could
    /// reverse its meaning.
    fn is_plain_consent(&self) -> bool {
        let lists = [CONSENT_STEMS, CONSENT_WORDS, ENDINGS, QUALIFIERS, STATUS_WORDS];
        let is_part =
            |part: &str| lists.iter().any(|list| is_in(list, part)) || scope::is_topic_word(part);
        let is_composed = |word: &String| {
            // The offsets up to which the word consists of known parts.
            let mut ends = vec![0];
            for end in 1..=word.len().min(COMPOUND_BYTES_MAX) {
                if ends.iter().any(|start| word.get(*start..end).is_some_and(is_part)) {
                    ends.push(end);
                }
            }
            ends.last() == Some(&word.len())
        };
        self.is_plain(&[CONSENT_WORDS, STATUS_WORDS], CONSENT_STEMS)
            && self.0.iter().all(is_composed)
    }

    /// Returns whether every word is a qualifier, a topic, in `lists`, or contains one of `stems`.
    fn is_plain(&self, lists: &[&str], stems: &str) -> bool {
        self.0.iter().all(|word| {
            is_in(QUALIFIERS, word)
                || lists.iter().any(|list| is_in(list, word))
                || scope::is_topic_word(word)
                || stems.split_whitespace().any(|stem| word.contains(stem))
        })
    }
}

pub fn names_opt_out(name: &str) -> bool {
    Name(name_words(name)).is_opt_out()
}

/// Returns whether a name consists only of words about an opt-out and its time.
pub fn is_plain_opt_out(name: &str) -> bool {
    const WITHDRAWALS: &str = "revocation revoked withdrawal withdrawn";
    let name = Name(name_words(name));
    let lists =
        [OPT_OUT_WORDS, TIMES, PARTICLES, WITHDRAWALS, "added consent last request requested"];
    // A `Withdrawal Date` is as often about money or a course.
    let is_about_consent = name.has("consent") || (name.has(TIMES) && !name.has("withdrawal"));
    (name.is_opt_out() || (is_about_consent && name.has(WITHDRAWALS)))
        && !name.is_negated_opt_out()
        && name.is_plain(&lists, OPT_OUT_STEMS)
}

/// Returns whether a name alone establishes that the column has the time of each opt-out.
pub fn is_opt_out_time(name: &str) -> bool {
    let (key, words) = (simplified(name), Name(name_words(name)));
    // `Data Opt Out` and `On Blocklist` are flags, unlike `Data di disiscrizione`.
    let is_time = (words.has(TIMES) && !words.has("data on"))
        || key.starts_with("date")
        || key.starts_with("datad")
        || TIME_ENDINGS.split(' ').any(|ending| key.ends_with(ending));
    is_time && !words.has("last") && is_plain_opt_out(name)
}

/// Returns whether a date column with this name says when something ended, as `revoked_at` does.
pub fn is_withdrawal_time(name: &str) -> bool {
    let name = Name(name_words(name));
    name.has("revocation widerruf withdrawal")
        || name.0.iter().any(|word| Word::of(word).is_opt_out())
}

/// Returns whether a date column with this name says when a person opted in.
pub fn is_opt_in_time(name: &str) -> bool {
    const STEMS: &str = "agreed angemeldet consent eingewilligt einwilligung granted optedin optin \
        resubscribe subscribe";
    Name(name_words(name)).has_stem(STEMS) && !names_opt_out(name) && !is_withdrawal_time(name)
}

/// Returns whether a column could state a person's present choice about one of `purposes`. An empty
/// list means every purpose.
pub fn may_concern(name: &str, purposes: &[String]) -> bool {
    let name = Name(name_words(name));
    !name.has(PAST) && !name.has(OTHER_SUBJECTS) && scope::concerns(&name.0, true, purposes)
}

/// Returns whether a name is about a subscription, a consent or an opt-out.
pub fn is_choice(name: &str) -> bool {
    matches!(classify(name).0, Role::ConsentFlag | Role::OptOutFlag)
}

/// Returns whether a filter selects one of several lists or brands, as opposed to a status.
pub fn is_scope(name: &str, values: &[String]) -> bool {
    let words = Name(name_words(name));
    let is_name = |value: &String| {
        matches!(Word::of(value), Word::Unknown | Word::Yes) && markers::find(value, &[]).is_none()
    };
    (words.has(SCOPES) || classify(name).0 == Role::Channel)
        && !words.has("action event optin state status subscribed")
        && !is_choice(name)
        && values.iter().all(is_name)
}

/// Returns whether a column is named only after a channel, so that `no` may decline it.
pub fn is_channel_name(name: &str) -> bool {
    is_in("calls emails mailinglist newsletter sms textmessages texts", &simplified(name))
}

/// Returns whether a column's hints are often about something else. `DNC` may mean only calls.
pub fn is_vague(name: &str) -> bool {
    has_word(name, PROSE) || has_word(name, "dnc") || is_channel_name(name)
}

pub fn is_about_past(name: &str) -> bool {
    Name(name_words(name)).has(PAST)
}

/// Returns whether a name suggests a flag that is set for an opt-out of one of `purposes`.
pub fn is_negative_flag(name: &str, purposes: &[String]) -> bool {
    let is_request = markers::find(name, &[]).is_some() && classify(name).0 == Role::Unknown;
    let is_bounce = has_word(name, "bounced")
        && has_only(name, &["bounced email has is"])
        && scope::may_need("email", purposes);
    let name = Name(name_words(name));
    (name.has(NEGATIVE_WORDS) || name.0 == ["remove"] || is_request || is_bounce)
        && !name.has(CLEARANCES)
        && !name.has(UNRELATED)
        && !name.has(OTHER_SUBJECTS)
        && scope::concerns(&name.0, false, purposes)
}

/// Returns the role that a column's name suggests, and whether the name alone establishes it.
pub fn classify(name: &str) -> (Role, bool) {
    if is_opt_out_time(name) {
        return (Role::Detail, true);
    }
    let (key, name) = (simplified(name), Name(name_words(name)));
    match &*key {
        "event" | "eventtype" => return (Role::Event, true),
        "action" | "activity" | "activitytype" | "eventname" | "notificationtype"
        | "recordtype" | "type" => {
            return (Role::Event, false);
        }
        "body" | "messagebody" | "messagetext" | "smsbody" | "smstext" => {
            return (Role::Message, true);
        }
        "content" | "keyword" | "message" | "reply" | "response" | "text" => {
            return (Role::Message, false);
        }
        "channel" | "channeltype" | "consenttype" | "contactpointtype" | "medium" | "purpose"
        | "purposename" => return (Role::Channel, false),
        "emailstatus" | "memberstatus" | "subscriberstatus" => return (Role::Status, true),
        "state" => return (Role::Unknown, false),
        // These name a mailing list or a paid plan as often as a flag.
        "newsletter" | "subscription" | "subscriptions" => return (Role::ConsentFlag, false),
        _ => {}
    }
    let is_opt_out = name.is_opt_out();
    let has_topic = !scope::topics(&name.0).is_empty();
    let is_consent = name.has_stem(CONSENT_STEMS)
        || (name.has("accepts allow allowed can ok") && (has_topic || name.has("contact")));
    match () {
        () if name.has(UNRELATED) || name.0.last().is_some_and(|word| word == "via") => {
            (Role::Unrelated, true)
        }
        () if name.is_negated_opt_out() => (Role::ConsentFlag, false),
        () if name.has("reason") && (is_opt_out || key.contains("bounce")) => (Role::Detail, true),
        () if name.has(ANNOTATIONS) => (Role::Annotation, false),
        () if is_opt_out && name.has(DETAILS) => (Role::Detail, false),
        () if is_opt_out => {
            (Role::OptOutFlag, name.is_plain(&[OPT_OUT_WORDS, STATUS_WORDS], OPT_OUT_STEMS))
        }
        () if name.has_stem(CAUSE_STEMS) => (Role::Cause, false),
        () if name.has(DETAILS) || name.has(OTHER_SUBJECTS) => (Role::Unknown, false),
        () if name.has(NEGATIONS) && (is_consent || has_topic || name.has("campaigns")) => {
            (Role::OptOutFlag, false)
        }
        () if is_consent => {
            let is_flag =
                !name.has(STATUS_WORDS) || key.contains("consent") || key.contains("optin");
            let role = if is_flag { Role::ConsentFlag } else { Role::Status };
            (role, name.is_plain_consent())
        }
        // With `state`, the name is usually part of an address.
        () if name.has(STATUS_WORDS)
            && !name.has("state")
            && name.is_plain(&[STATUS_WORDS], "") =>
        {
            (Role::Status, true)
        }
        () => (Role::Unknown, false),
    }
}
