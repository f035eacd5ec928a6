use super::*;

/// Asserts the class of each message in a table separated by `|`.
fn assert_class(expected: Reply, messages: &str) {
    let phrases = ["no, gracias", "genug", "Отписаться", "配信停止", "बंद करो"].map(str::to_owned);
    let harmless = ["C", "cancel my booking", "stop", "?"].map(str::to_owned);
    let classes = messages.split('|').map(|text| (text, classify(text, &phrases, &harmless)));
    let wrong: Vec<_> = classes.filter(|(_, class)| *class != expected).collect();
    assert!(wrong.is_empty(), "expected {expected:?}: {wrong:?}");
}

#[test]
fn keywords_opt_out_in_any_form() {
    assert_class(
        Reply::OptOut,
        "STOP|stop.| Quit!|END|Revoke|opt out|OPT-OUT|cancel|Unsubscribe|stop all|S.T.O.P|STOP?|\
         Please STOP!!|stop stop STOP|🛑 stop|ＳＴＯＰ|st\u{200b}op|\"STOP\"|ARRÊT|arret svp|BAJA|\
         Alto|Salir|PARAR|SAIR|Cancelar|STOPP|Abmelden|Désabonné|abgemeldet|Unsubscribed|opted out",
    );
}

#[test]
fn revocations_opt_out() {
    assert_class(
        Reply::OptOut,
        "I want to opt out|Stop texting me, thanks|Do not contact me again|don’t text me|Remove me|\
         take me off your list|stop these messages|Not interested. Unsubscribe|Wrong number. STOP|\
         im not interested stop texting me|Never text this number again|Do. Not. Text. Me.|\
         Never text me|I withdraw consent|Take my name off your list|Please stop. This is not John|\
         I don't want to receive these texts|Can you stop texting me?|leave me alone weirdo|\
         I did not sign up stop texting me|No more texts|I no longer wish to receive messages|\
         Who is this? Stop.|delete my number|stop sending me this crap|I revoke my consent|\
         remove me from your mailing list or I will sue|Don't send me any more messages|\
         Arrêtez de m'envoyer des SMS|Je ne veux plus recevoir vos messages|Désinscrivez-moi|\
         Je retire mon consentement|Ne me contactez plus|Supprimez mon numéro de votre liste|\
         Por favor denme de baja|No quiero recibir más mensajes|Dejen de enviarme mensajes|\
         Sáquenme de su lista|No me escriban más|¡Basta ya!|Retiro mi consentimiento|\
         Não quero mais receber mensagens|Parem de me enviar SMS|Me tire da lista|Quero sair|\
         Remova meu número|Me deixe em paz|Bitte keine SMS mehr|Ich möchte mich abmelden|\
         Ich widerrufe meine Einwilligung|Löschen Sie meine Nummer|Lassen Sie mich in Ruhe|\
         Ich möchte keine Nachrichten mehr erhalten|Bitte melden Sie mich ab|\
         Stop texting me ok?",
    );
}

#[test]
fn operator_phrases_opt_out_in_any_script() {
    assert_class(Reply::OptOut, "No, gracias|jetzt ist genug|ОТПИСАТЬСЯ!|配信停止。|बंद करो");
    assert_class(Reply::Doubtful, "nicht genug|Ist das genug?|Liked “genug”");
}

#[test]
fn ambiguous_objections_are_doubtful() {
    assert_class(
        Reply::Doubtful,
        "cancel my appointment|Don't unsubscribe me|please do not stop texting|wrong number|no|\
         no thanks|Liked “Sale! Reply STOP to opt out”|when does the sale end?|🛑|ok 👎|fuck off|\
         you never text me back|How do I opt out of paper statements?|how do i opt out|Cancel?|\
         Please stop sending the package to my old address|I don't want to unsubscribe|blocked|\
         I don't want to miss these texts|I'm at the bus stop|This is my stop|Stop and get milk|\
         Remove me from the waiting list|Don't text me before 9|Cancel. I am sick|I can't stop|\
         I accidentally hit unsubscribe|No. More texts please|Stop texting me while I drive|\
         I never asked to opt out|Comment me désabonner ?|Annuler mon rendez-vous|Mauvais numéro|\
         Je suis à l'arrêt de bus|Je ne veux pas me désabonner|Quiero cancelar mi cita|\
         No quiero darme de baja|El precio es muy alto|Estoy de baja|non-stop|Cancel and text me|\
         Vou sair mais tarde|Não quero cancelar|Como faço para sair?|Número errado|\
         Não me tire da lista|end of message|I don't want to get off the list|you never text me|\
         Bitte nicht abmelden|Wie kann ich mich abmelden?|Ich will keine Nachricht verpassen",
    );
}

#[test]
fn other_messages_are_unrecognized() {
    assert_class(
        Reply::Unrecognized,
        "| |?|...|please|unstoppable|st0p|bye|thanks but I'm done|Where is my order?|ok 😡|\
         You'll hear from my lawyer|2025550123|Ça suffit|Ya estuvo bueno|Já deu|Es reicht|хватит|\
         No dejen de enviarme mensajes",
    );
}

#[test]
fn pleasantries_and_codes_are_harmless() {
    assert_class(
        Reply::Harmless,
        "YES|START|help|thanks|Thanks, see you then|Nice weekend|1|482913|G-4829|👍|👍🏽|Thank you ❤️|\
         Oui|Merci, à demain|D'accord|Sí|¡Muchas gracias!|Buenos días|Sim|Obrigada|Olá, bom dia|Ja|\
         Vielen Dank|Danke schön|c|Cancel my booking!",
    );
}

#[test]
fn text_without_words_normalizes_to_blank() {
    for text in ["", "?!", "🛑\u{fe0f}", "\u{200b}", "\u{20e3}"] {
        assert_eq!(normalize(text).trim(), "", "{text}");
    }
}
