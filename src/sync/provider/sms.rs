//! Recognizes opt-outs in text messages.

use super::event::Kind;

/// The FCC's revocation words and those that carriers add. They opt out if they are the whole
/// message.
const WORDS: &str = "stop stopall quit end revoke optout cancel unsubscribe unsub remove";

/// Words that do not change the meaning of a revocation word.
const FILLER: &str = "please pls plz kindly just now immediately asap thanks thank you thx ok okay \
    hi hello i want would like to me it this these that the all my number text texts texting \
    message messages messaging msgs sms subscription consent";

/// Phrases that opt out wherever they appear.
const PHRASES: &str = "unsubscribe,opt out,optout,opt me out,opting out,stop texting,stop sending,\
    stop messaging,stop contacting,stop calling,stop spamming,stop bothering,quit texting,\
    quit sending,quit messaging,remove me,remove my number,remove this number,delete my number,\
    lose my number,take me off,take my number off,leave me alone,no more texts,no more messages,\
    revoke consent,revoke my consent,withdraw my consent,dont text,dont message,dont contact,\
    dont send me any,never text me again,never text this,never contact me,never contact this,\
    dont want these,dont want any more,dont want anymore";

/// Phrases that suggest an opt-out.
const HINTS: &str = "wrong number,not interested,go away,spam,no more,never text,never contact,\
    stopp,arret,baja,parar";

const NEGATIONS: &str = "dont not never didnt";

/// Returns `OptOut`, `Doubtful`, or `None` for an unrelated message.
pub fn classify(message: &str, extra_phrases: &[String]) -> Option<Kind> {
    let text = normalize(message);
    let is_in = |list: &str, word: &str| list.split_whitespace().any(|one| one == word);
    let rest: Vec<_> = (text.split_whitespace().filter(|word| !is_in(FILLER, word))).collect();
    // Joining the words also matches `opt-out` and `S.T.O.P.`
    if is_in(WORDS, &rest.concat())
        || is_in(WORDS, &text.replace(' ', ""))
        || !rest.is_empty() && rest.iter().all(|word| is_in(WORDS, word))
    {
        return Some(Kind::OptOut);
    }
    // A reaction or a quote repeats the sender's own instructions.
    let is_quote = [" reply stop ", " text stop ", " txt stop "].map(|one| text.contains(one));
    let is_quote = is_quote.contains(&true);
    let phrases = PHRASES
        .split(',')
        .chain(extra_phrases.iter().map(|one| &**one));
    let phrases: Vec<_> = phrases.map(normalize).collect();
    // A negation applies only to its own clause, but a phrase can span several.
    let clauses = message
        .split(['.', ',', '!', '?', ';', '\n'])
        .map(normalize);
    for clause in clauses.chain([text.clone()]) {
        let mut found = phrases
            .iter()
            .flat_map(|phrase| clause.match_indices(phrase));
        let is_affirmed = found.any(|(start, _)| {
            let before = clause[..=start].replace(" not interested ", " ");
            let mut before = before.split_whitespace().rev().take(3);
            !before.any(|word| is_in(NEGATIONS, word))
        });
        if !is_quote && (is_affirmed || [" stop ", " never text me "].contains(&&*clause)) {
            return Some(Kind::OptOut);
        }
    }
    let mut is_doubtful = phrases.iter().any(|phrase| text.contains(phrase));
    is_doubtful |= rest.iter().any(|word| is_in(WORDS, word));
    is_doubtful |= HINTS.split(',').any(|hint| text.contains(&normalize(hint)));
    is_doubtful.then_some(Kind::Doubtful)
}

/// Returns the lowercase words of a text, each with a space on both sides.
pub fn normalize(text: &str) -> String {
    let text = text.to_lowercase().replace(['\'', '’'], "");
    let words = text.split(|character: char| !character.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    format!(" {} ", words.join(" ")).replace(" do not ", " dont ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_classified_regardless_of_case_and_punctuation() {
        let opt_outs = "STOP|stop.| Quit!|END|Revoke|opt out|OPT-OUT|cancel|Unsubscribe|stop all|\
            S.T.O.P|Please STOP!!|stop stop STOP|🛑 stop|I want to opt out|Stop texting me, thanks|\
            Do not contact me again|don’t text me|take me off your list|stop these messages|¡Basta ya!|\
            Not interested. Unsubscribe|im not interested stop texting me|Wrong number. STOP|\
            Never text me|Never text this number again|Do. Not. Text. Me.|No, gracias";
        let doubtful = "cancel my appointment|Don't unsubscribe me|please do not stop texting|\
            wrong number|Liked “Sale! Reply STOP to opt out”|when does the sale end?|\
            you never text me back";
        let unrelated = "|YES|START|help|thanks|unstoppable|see you this weekend|please";
        for (messages, expected) in [
            (opt_outs, Some(Kind::OptOut)),
            (doubtful, Some(Kind::Doubtful)),
            (unrelated, None),
        ] {
            for message in messages.split('|') {
                let kind = classify(message, &["basta ya", "no, gracias"].map(str::to_owned));
                assert_eq!(kind, expected, "{message}");
            }
        }
    }
}
