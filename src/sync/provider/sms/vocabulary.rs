//! The vocabulary of replies in English, French, Spanish, Portuguese and German.
//!
//! Entries are normalized and separated by commas. A slash separates the alternatives for one
//! word, so `stop/quit texting` is two phrases. The longest phrase at each position applies.

use std::{collections::HashMap, sync::LazyLock};

/// The role of a word or phrase in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Term {
    /// A keyword with everyday meanings. Opts out as the whole message or before a `Channel`.
    Keyword,
    /// A keyword that also opts out as a clause of a longer message.
    Stop,
    /// A negated verb, such as `don't want`. Opts out only before a `Channel`.
    Refusal,
    /// A revocation, unless another object follows.
    Request,
    /// A revocation that includes its object, so that any words may follow.
    Demand,
    /// The messages, the list or the consent.
    Channel,
    /// A word that does not change the meaning of a revocation.
    Filler,
    /// A filler that starts a new clause without punctuation.
    Conjunction,
    /// A filler that turns a question into a request.
    Polite,
    /// A word that negates the next verb or attributes it to another person.
    Negation,
    /// A question word, condition or time limit.
    Condition,
    /// A sign that the message quotes instructions or reports a mistake.
    Veto,
    /// A sign of an objection that never opts out by itself.
    Hint,
    Unknown,
}

impl Term {
    pub fn is_filler(self) -> bool {
        matches!(self, Self::Channel | Self::Filler | Self::Conjunction | Self::Polite)
    }

    /// Returns whether the term makes a message a likely opt-out.
    pub fn is_suspicious(self) -> bool {
        !self.is_filler() && !matches!(self, Self::Negation | Self::Condition | Self::Unknown)
    }
}

/// Entries here override the importer's opt-out statuses, which are otherwise keywords.
const VOCABULARY: &[(Term, &str)] = &[
    (
        Term::Keyword,
        "quit/end/revoke/cancel/remove/delete/withdraw/discontinue/cease, opted out, get/be off,\
         annuler/resilier/supprimer/supprimez/retirer/retirez/retire/revoque/cessez/fin,\
         baja/alto/parar/salir/cancelar/cancela/cancele/cancelen/detener/detengan/paren/basta,\
         eliminar/elimine/eliminen/borrar/borre/borren/quitar/quite/quiten/retiro/revoco,\
         sair/pare/parem/remover/remova/removam/tire/tirem/excluir/exclua/apague/revogo,\
         ende/beenden/halt/widerruf/widerrufe/loschen/entfernen/streichen/kundigen/aufhoren",
    ),
    (
        Term::Stop,
        "stop/stopall/stahp/stopp/stoppen/arret/arreter/arretez/stoppez, to unsubscribe/optout,\
         to opt out, never text me, desabonner/desabonnement/desinscrire/desinscription,\
         desuscribir/descadastrar/descadastro/abmelden/abmeldung/abbestellen/austragen",
    ),
    (
        Term::Refusal,
        "dont want/wish/need/send/consent, never send, no more, no longer want/wish/need/consent,\
         ne veux/souhaite/desire plus/pas, veux plus/pas, ne menvoyez/menvoie plus/pas,\
         no quiero/deseo/mas, no me envie/envien/envies/mande/manden/mandes,\
         no envie/envien/mande/manden, nao quero/desejo/envie/enviem/mande/mandem,\
         nao me envie/enviem/mande/mandem, chega de, keine weiteren,\
         mochte/will/wunsche/bitte/mir keine, mochte/will/wunsche/bitte/mir keine weiteren",
    ),
    (
        Term::Request,
        "unsubscribe/unsub/optout, opt/opting out, opt me out, remove/delete me, take me off,\
         stop/quit texting/sending/messaging/contacting/calling/bothering,\
         take my number/name off, take this number off, get me off, want off,\
         dont text/message/contact, never text/message/contact me/this again/number,\
         never contact me, dont ever text/message/contact, dont want these/anymore,\
         dont want any more, dont send me any, no longer wish/want to hear, dont want to hear from,\
         desabonnez/desinscrivez/retirez/supprimez/enlevez moi, me desabonner/desinscrire,\
         arretez/arrete/cessez de menvoyer/mecrire, arretez/arrete/cessez de me contacter/texter,\
         ne me contactez/contacte/textez plus/pas, ne mecrivez plus, ne plus me contacter,\
         denme/deme/dame/darme/darse/dar de baja, me den/dan/de de baja, solicito/quiero la baja,\
         quitame/quiteme/quitenme/sacame/saqueme/saquenme/borrame/borrenme/eliminame/eliminenme,\
         desuscribirme, deja/deje/dejen de enviarme/mandarme/escribirme/molestarme/enviar/mandar,\
         no me escriba/escriban/escribas/contacte/contacten/moleste/molesten,\
         pare/parem de enviar/mandar, pare/parem de me enviar/mandar/contatar/incomodar,\
         me tire/tira/tirem/remova/removam/exclua/descadastre/descadastrar, remova/tire me,\
         nao me contate/contatem/contactem/incomode, sair da/desta/dessa lista,\
         melden/tragen sie mich ab/aus, melden/tragen sie mich bitte ab/aus, melde mich ab,\
         entfernen/streichen/loschen sie mich, schreiben/kontaktieren sie mir/mich nicht mehr,\
         keine sms/nachrichten/werbung mehr, nicht mehr kontaktieren/anschreiben",
    ),
    (
        Term::Demand,
        "stop/quit texting/messaging/contacting/bothering/harassing me, stop/quit spamming,\
         leave me alone, lose my/this number, never text/message/contact me again,\
         laissez/laisse moi tranquille, dejame/dejeme/dejenme en paz, me deixe/deixa/deixem em paz,\
         lassen sie mich in ruhe, lass/lasst mich in ruhe",
    ),
    (
        Term::Channel,
        "text/texts/txt/txts/texting/message/messages/messaging/msg/msgs/sms/subscription/consent,\
         list/lists/database/alerts/notifications/ads/promotions/offers/communications/contacted,\
         my/this number, my/this phone number, my name/info, texto/textos/liste/listes/pub/pubs,\
         consentement/abonnement/contacte/contactee, mon/ce numero, mensaje/mensajes/lista/listas,\
         publicidad/promociones/suscripcion/consentimiento, mi/este/meu numero,\
         mensagem/mensagens/promocoes/propaganda/consentimento/inscricao,\
         nachricht/nachrichten/werbung/verteiler/einwilligung/zustimmung/newsletter, meine nummer",
    ),
    (
        Term::Filler,
        "please/pls/plz/kindly/just/now/immediately/asap/thanks/thank/thx/you/u/ok/okay/hi/hello,\
         want/would/like/need/wish/to/me/us/it/this/these/that/those/the/all/my/your/any/of/from,\
         receive/receiving/get/getting/be/more/further/future/again/anymore/ever/already/really,\
         said/hereby/am/off/on/out/number/marketing/promotional/mailing/contact/distribution/stuff,\
         anything/everything/permanently/forever/guys/people/system, never again, or call,\
         svp/stp/merci/de/des/du/la/le/les/ces/vos/votre/mon/ma/moi/recevoir/etre/tout/tous,\
         diffusion/veuillez/veux/souhaite/maintenant, sil vous/te plait, por favor,\
         gracias/ya/mas/quiero/deseo/recibir/sus/su/tus/estos/esta/los/el/mi/todo/todos/ahora,\
         obrigado/obrigada/quero/receber/mais/da/essas/estas/dessa/desta/sua/suas/meu/minha/o/as,\
         bitte/danke/sofort/mich/mir/sie/mehr/meine/ihre/ihrer/ihrem/ihnen/von/aus/der/dem/die,\
         diese/alle/erhalten/bekommen/mochte/hiermit/schicken/senden",
    ),
    (
        Term::Conjunction,
        "i/im/id/ive/and/or/because/je/et/yo/y/porque/eu/e/ich/und, this/it is, its, you have/are",
    ),
    (
        Term::Polite,
        "can/could/will/would you/u, pouvez/pourriez vous, puede/pueden/podria/podrian,\
         pode/podem/poderia, konnen/konnten sie",
    ),
    (
        Term::Negation,
        "dont/not/never/didnt/cant/cannot/wont/doesnt/shouldnt/wouldnt/ill/he/she/tell/might/maybe,\
         i will, no need/reason, ne/pas/jamais/nunca/nao/nicht/nie/kein/keine,\
         no me/deje/dejen/dejes/pare/paren/cancele/cancelen/cancelar/borre/borren/elimine/eliminen",
    ),
    (
        Term::Condition,
        "how/what/where/when/whether/if/unless/until/till/before/after/during/while/except,\
         can/should/did/do i, at night/work, so early/late, and drive/driving,\
         comment/quand/si/como/cuando/quando/wie/wann/wenn/falls",
    ),
    (
        Term::Veto,
        "reply/text/txt/repondez/envoyez/responde/responda/envia/envie/antworte/sende \
         stop/stopp/arret/baja/alto/sair/parar, accidentally, just kidding, text instead,\
         text me instead, and text me",
    ),
    (
        Term::Hint,
        "no/nope/non/nein, wrong number/person, not interested, go away, too many, enough,\
         never text/contact, who is this, the/my/this stop/end, the unsubscribe,\
         you never, non stop, end of, delete/remove this/that/the message/text, need to cancel,\
         fin de/du, la fin, mas alto, larret,\
         spam/scam/harassment/fuck/fucking/fck/stfu/shit/crap/damn/stupid/annoying/bullshit,\
         asshole, piss off, mauvais/faux numero, pas interesse/interessee, merde/putain/arrete,\
         numero equivocado/incorrecto/errado, no me interesa, mierda/joder/puta/porra/merda/chega,\
         nao tenho interesse, falsche nummer, kein interesse, scheisse/verpiss,\
         blocked/canceled/cancelled/cleaned/complained/declined/denied/gesperrt/junk/refused,\
         stopped/suppressed",
    ),
];

/// The phrases of which a harmless message consists.
const PLEASANTRIES: &str = "yes/y/yeah/yep/yup/ok/okay/k/sure/thanks/thx/ty/great/perfect/awesome,\
    start/unstop/help/info/join/subscribe/confirm/confirmed/hi/hello/hey, thank you, got it,\
    yes please, thanks a lot, thanks so much, thank you so/very much, sounds good, see you,\
    see you then/soon/tomorrow/there, see you this weekend, good morning/afternoon/evening,\
    nice weekend/day, have a nice/good/great day/weekend,\
    oui/merci/daccord/parfait/aide/bonjour/bonsoir/salut, merci beaucoup, a demain/bientot,\
    bonne journee, si/gracias/vale/claro/perfecto/confirmo/ayuda/hola, muchas gracias,\
    de acuerdo, buenos dias, buenas tardes/noches, hasta manana,\
    sim/obrigado/obrigada/perfeito/ajuda/ola/oi, muito obrigado/obrigada, bom dia, boa tarde/noite,\
    ate amanha, ja/danke/super/perfekt/hilfe/hallo, vielen dank, danke schon, alles klar,\
    guten morgen/tag/abend, bis morgen/bald";

static TERMS: LazyLock<Lexicon<Term>> = LazyLock::new(|| {
    let statuses = refrain_lists::opt_out_statuses().map(|status| (Term::Keyword, status));
    Lexicon::new(statuses.chain(VOCABULARY.iter().copied()))
});

static HARMLESS: LazyLock<Lexicon<()>> = LazyLock::new(|| Lexicon::new([((), PLEASANTRIES)]));

/// Returns the term for exactly this word or phrase.
pub fn lookup(phrase: &str) -> Option<Term> {
    TERMS.0.get(phrase).copied().flatten()
}

/// Splits a normalized text into terms.
pub fn terms(text: &str) -> Vec<Term> {
    TERMS.scan(text).map(|term| term.unwrap_or(Term::Unknown)).collect()
}

/// Returns whether a normalized text consists only of pleasantries.
pub fn is_pleasantry(text: &str) -> bool {
    HARMLESS.scan(text).all(|found| found.is_some())
}

/// Phrases and their values. The leading words of a phrase are also keys, with no value, so that
/// a search ends at the first word that continues no phrase.
struct Lexicon<T>(HashMap<String, Option<T>>);

impl<T: Copy> Lexicon<T> {
    fn new(lists: impl IntoIterator<Item = (T, &'static str)>) -> Self {
        let mut entries = HashMap::new();
        for (value, list) in lists {
            for pattern in list.split(',') {
                let mut phrases = vec![String::new()];
                for choices in pattern.split_whitespace() {
                    for prefix in std::mem::take(&mut phrases) {
                        for word in choices.split('/') {
                            phrases.push(format!("{prefix} {word}").trim().to_owned());
                        }
                        entries.entry(prefix).or_insert(None);
                    }
                }
                entries.extend(phrases.into_iter().map(|phrase| (phrase, Some(value))));
            }
        }
        Self(entries)
    }

    /// Yields the value of the longest phrase at each position, or `None` for an unknown word.
    fn scan(&self, text: &str) -> impl Iterator<Item = Option<T>> {
        let mut rest = text.trim();
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let mut longest = (rest.find(' ').unwrap_or(rest.len()), None);
            for end in rest.match_indices(' ').map(|(end, _)| end).chain([rest.len()]) {
                match self.0.get(&rest[..end]) {
                    Some(None) => {}
                    Some(value) => longest = (end, *value),
                    None => break,
                }
            }
            rest = rest[longest.0..].trim_start();
            Some(longest.1)
        })
    }
}
