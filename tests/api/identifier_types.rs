//! Unknown, declared and aliased identifier types, placeholders and foreign tokens.

use refrain::{
    node::domain::value_sha256,
    proto::v1::{self, Decision, Identifier, IdentifierWarning, identifier::Form},
};
use test_support::{
    assert_contains,
    builders::{evidence, value},
};
use tonic::{Code, Status};

use super::{
    parent_namespace::add_company_and_brand,
    support::{Node, assert_rejected},
};

const UUID: &str = "c81e728d-9d4c-4f63-af06-7f89cc14862c";
const ZEROS: &str = "00000000-0000-0000-0000-000000000000";

/// Parses identifiers of the forms `TYPE:VALUE`, `TYPE:#HASHED_VALUE` and `TYPE:=TOKEN`.
fn subject(text: &str) -> Vec<Identifier> {
    let identifier = |text: &str| {
        let (kind, text) = text.split_once(':').unwrap();
        let form = Some(match text.split_at(1) {
            ("#", hashed) => Form::Sha256(value_sha256(hashed).to_vec()),
            ("=", token) => Form::Token(token.to_owned()),
            _ => Form::Value(text.to_owned()),
        });
        Identifier { form, ..value(kind, "") }
    };
    text.split(' ').map(identifier).collect()
}

fn summary(warnings: &[IdentifierWarning]) -> String {
    let lines = warnings
        .iter()
        .map(|one| [&*one.reason, &one.identifier_type, &one.nearest_type].join(" "));
    lines.collect::<Vec<_>>().join(", ").trim().to_owned()
}

/// Calls for the purpose `sale` in one namespace.
struct Calls<'a>(&'a Node, &'a str);

impl Calls<'_> {
    async fn try_check(&self, who: &str) -> Result<v1::CheckResponse, Status> {
        self.check_for(who, "sale").await
    }

    async fn check_for(&self, who: &str, purpose: &str) -> Result<v1::CheckResponse, Status> {
        let request = v1::CheckRequest {
            namespace: self.1.to_owned(),
            identifiers: subject(who),
            purpose: purpose.to_owned(),
            service: "mailer".to_owned(),
            ..Default::default()
        };
        Ok(self.0.decisions().check(request).await?.into_inner())
    }

    async fn expect(&self, who: &str, decision: Decision, warnings: &str) {
        let response = self.try_check(who).await.unwrap();
        assert_eq!(
            (response.decision(), &*summary(&response.warnings)),
            (decision, warnings),
            "{who}"
        );
    }

    async fn set(&self, who: &str, opt_out: &str, opt_in: &str) -> Result<String, Status> {
        let request = v1::SetPreferencesRequest {
            namespace: self.1.to_owned(),
            identifiers: subject(who),
            opt_out: words(opt_out),
            opt_in: words(opt_in),
            evidence: (!opt_in.is_empty()).then(|| evidence("Agreed")),
            ..Default::default()
        };
        let response = self.0.preferences().set_preferences(request).await?.into_inner();
        assert!(!response.joined_accounts, "{who}");
        Ok(summary(&response.warnings))
    }

    async fn opt_out(&self, who: &str) -> String {
        self.set(who, "sale", "").await.unwrap()
    }

    async fn link(&self, who: &str) -> Result<String, Status> {
        let request = v1::LinkIdentifiersRequest {
            namespace: self.1.to_owned(),
            identifiers: subject(who),
            ..Default::default()
        };
        Ok(summary(&self.0.preferences().link_identifiers(request).await?.into_inner().warnings))
    }

    async fn tokens(&self, who: &str) -> String {
        let request =
            v1::GetTokensRequest { namespace: self.1.to_owned(), identifiers: subject(who) };
        let tokens = self.0.preferences().get_tokens(request).await.unwrap().into_inner().tokens;
        let tokens = tokens.into_iter().map(|one| match one.form {
            Some(Form::Token(token)) => format!("{}:={token}", one.r#type),
            other => panic!("{other:?}"),
        });
        tokens.collect::<Vec<_>>().join(" ")
    }

    async fn configure(&self, declared: &str, aliases: &str) -> Result<bool, Status> {
        let request = v1::ConfigureNamespaceRequest {
            namespace: self.1.to_owned(),
            settings: Some(v1::NamespaceSettings {
                identifier_types: words(declared),
                type_aliases: words(aliases),
                ..Default::default()
            }),
            ..Default::default()
        };
        Ok(self.0.registry().configure_namespace(request).await?.into_inner().changed)
    }

    async fn services(&self) -> v1::ListServicesResponse {
        self.0.registry().list_services(v1::ListServicesRequest {}).await.unwrap().into_inner()
    }
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[tokio::test]
async fn unknown_type_is_reported_until_it_is_written() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    assert_eq!(calls.opt_out("email:ada@example.com account:42 patron:7 mobile:555").await, "");
    for (who, warning) in [
        ("account_id:42", "TYPE_UNKNOWN account_id account"),
        ("user_id:42", "TYPE_UNKNOWN user_id account"),
        ("emial:o'hara@example.com", "TYPE_NOT_EMAIL emial email"),
        ("patron_id:7", "TYPE_UNKNOWN patron_id patron"),
        ("lovelace:account", "TYPE_UNKNOWN lovelace"),
    ] {
        let rejected = calls.try_check(who).await;
        assert_rejected(rejected, Code::InvalidArgument, "IDENTIFIER_TYPE_UNDECLARED");
        calls.expect(&format!("{who} device:1"), Decision::Allow, warning).await;
    }
    calls.expect("phone:+12025550101", Decision::Allow, "TYPE_UNKNOWN phone mobile").await;
    for who in ["patron:8", "device:1", "name_vin:#1"] {
        calls.expect(who, Decision::Allow, "").await;
    }
    let services = calls.services().await;
    assert_eq!(services.mistakes.len(), 6);
    assert!(services.mistakes.iter().all(|one| one.service == "mailer"));

    assert_eq!(calls.opt_out("account_id:1").await, "TYPE_UNKNOWN account_id account");
    assert_eq!(calls.opt_out("lovelace:account").await, "");
    calls.expect("account_id:2", Decision::Allow, "").await;
    let later = calls.services().await;
    assert_eq!(later.mistakes.len(), 4);
    assert_eq!(later.written_types[0].similar, ["account_id=account"]);
    assert!(!format!("{services:?} {later:?}").contains("lovelace"));
}

#[tokio::test]
async fn error_for_unknown_type_names_it_unless_it_could_be_an_identifier() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    let error = calls.try_check("acount:42").await.unwrap_err();
    assert_contains(error.message(), &["`acount`", "probably `account`", "`identifier_types`"]);
    let error = calls.try_check("lovelace:account").await.unwrap_err();
    assert!(!error.message().contains("lovelace"), "{error}");

    calls.configure("", "acount=account").await.unwrap();
    calls.expect("acount:42", Decision::Allow, "").await;
}

#[tokio::test]
async fn token_of_the_type_none_is_always_accepted() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    calls.opt_out("account:42").await;
    let token = calls.tokens("account:42").await.replace("account:", "none:");
    calls.expect(&token, Decision::Deny, "").await;
    calls.configure("account", "").await.unwrap();
    calls.expect(&token, Decision::Deny, "").await;
}

#[tokio::test]
async fn unreadable_phone_is_omitted_from_a_link_and_a_check_for_email() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    let ada = "account:7 email:ada@example.com phone:12";
    let allowed = calls.check_for(ada, "marketing.email").await.unwrap();
    assert_eq!(allowed.decision(), Decision::Allow);
    assert_eq!(summary(&allowed.warnings), "VALUE_MALFORMED phone");
    for (who, purpose) in [
        (ada, "marketing.sms"),
        (ada, "sale"),
        ("account:7 phone:12", "marketing.email"),
        ("email:nobody phone:12", "marketing.email"),
    ] {
        let rejected = calls.check_for(who, purpose).await;
        assert_rejected(rejected, Code::InvalidArgument, "IDENTIFIER_INVALID");
    }

    for who in [ada, "account:8 phone:12"] {
        assert_eq!(calls.link(who).await.unwrap(), "VALUE_MALFORMED phone");
    }
    assert_rejected(calls.link("phone:12").await, Code::InvalidArgument, "IDENTIFIER_INVALID");
    calls.set("account:7", "marketing", "").await.unwrap();
    let denied = calls.check_for("email:ada@example.com phone:12", "marketing.email").await;
    assert_eq!(denied.unwrap().decision(), Decision::Deny);
}

#[tokio::test]
async fn essential_purpose_is_allowed_for_any_identifiers() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    for declared in ["any", "email"] {
        calls.configure(declared, "").await.unwrap();
        for who in ["phone:12", "email:nobody account:7", "acount:42", "E-Mail:ada@example.com"] {
            let response = calls.check_for(who, "service.transaction").await.unwrap();
            assert_eq!(response.reason(), v1::Reason::Essential, "{who}");
        }
    }
}

#[tokio::test]
async fn undeclared_type_fails_checks_and_opt_ins_but_not_opt_outs() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    assert!(calls.configure("email patron", "").await.unwrap());
    assert!(!calls.configure("patron email", "").await.unwrap());
    calls.expect("patron:1 sha256_email:#a@example.com", Decision::Allow, "").await;
    let error = calls.try_check("patron:1 account:1").await.unwrap_err();
    let expected = "`account` (identifier 2); use one of its types (email, patron)";
    assert!(error.message().contains(expected), "{error}");
    let opted_in = calls.set("account:1", "", "sale").await;
    assert_rejected(opted_in, Code::InvalidArgument, "IDENTIFIER_TYPE_UNDECLARED");
    assert_eq!(calls.opt_out("account:1").await, "TYPE_UNDECLARED account");
    calls.set("account:2", "sale", "profiling").await.unwrap_err();

    calls.configure("any", "").await.unwrap();
    calls.expect("account:1", Decision::Deny, "").await;
    calls.expect("account:2", Decision::Deny, "").await;
    assert_eq!(calls.services().await.mistakes, []);
}

#[tokio::test]
async fn alias_finds_opt_outs_under_both_names_and_allows_nobody() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let (company, brand) = (Calls(&node, "company"), Calls(&node, "brand"));
    for who in
        ["account:1", "account_id:2", "account:3", "email:ada@example.com", "mail:bob@example.com"]
    {
        company.opt_out(who).await;
    }
    company.set("account_id:3", "", "sale").await.unwrap();
    company.link("account:4 email:cyd@example.com").await.unwrap();
    company.configure("", "account_id=account mail=email").await.unwrap();
    company.opt_out(&company.tokens("account_id:4").await).await;
    company.link("account_id:2 email:dee@example.com").await.unwrap();
    for calls in [&company, &brand] {
        for who in [
            "account_id:1",
            "account:2",
            "account:#2",
            "account:3",
            "account:1 account_id:1",
            "mail:Ada@Example.com",
            "email:Bob@example.com",
            "email:cyd@example.com",
            "email:dee@example.com",
            &calls.tokens("account_id:1").await,
        ] {
            calls.expect(who, Decision::Deny, "").await;
        }
    }
    company.expect("mail:ada", Decision::Allow, "VALUE_MALFORMED mail").await;
    company.set("account_id:1", "", "sale").await.unwrap();
    company.expect("account:1", Decision::Allow, "").await;
    assert!(company.services().await.written_types.iter().all(|one| one.similar.is_empty()));

    assert_rejected(company.configure("", "none").await, Code::FailedPrecondition, "WIDENS_ALLOW");
    for invalid in ["a", "a=a", "a=b b=c", "a=b a=c", "email=mail", "sha256_email=phone"] {
        assert_rejected(
            brand.configure("", invalid).await,
            Code::InvalidArgument,
            "NAMESPACE_SETTINGS_INVALID",
        );
    }
}

#[tokio::test]
async fn other_spellings_match_by_value_hash_and_token() {
    let hash = hex::encode(value_sha256("ada@example.com"));
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    for (one, other) in [
        (&*format!("account:{UUID}"), &*format!("account:{}", UUID.to_uppercase())),
        (&format!("visitor:{UUID}"), &format!("visitor:{}", UUID.to_uppercase())),
        ("email:o'hara@example.com", "email:O\u{2019}Hara@example.com"),
        ("email:ada@example.com", &format!("sha256_email:{hash}")),
        ("email:ada@example.com", &format!("email_sha256:{hash}")),
        ("email:cyd@example.com", "sha256_email:Cyd@example.com"),
    ] {
        let tokens = (calls.tokens(one).await, calls.tokens(other).await);
        assert!(!tokens.0.contains('.'), "the usual spelling keeps its token: {tokens:?}");
        for (first, second) in
            [(one, other), (other, one), (&tokens.0, other), (&tokens.1, &tokens.0)]
        {
            assert_eq!(calls.opt_out(first).await, "");
            calls.expect(second, Decision::Deny, "").await;
            calls.expect(&one.replacen(':', ":#", 1), Decision::Deny, "").await;
            calls.set(second, "", "sale").await.unwrap();
            calls.expect(first, Decision::Allow, "").await;
        }
        calls.opt_out(&format!("{one} {other}")).await;
    }
    assert_eq!(calls.services().await.written_types[0].similar, [""; 0]);
    // A hash reaches only one spelling, as did every write of an earlier version.
    calls.opt_out(&format!("member:#{}", UUID.to_uppercase())).await;
    let token = calls.tokens(&format!("member:{UUID}")).await;
    calls.expect(&token, Decision::Deny, "POSSIBLE_SYNONYM member account").await;
    calls.opt_out("account:Ada").await;
    calls.expect("account:ada", Decision::Allow, "").await;
}

#[tokio::test]
async fn placeholders_connect_nobody() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let (company, brand) = (Calls(&node, "company"), Calls(&node, "brand"));
    let zeros = format!("device:{ZEROS}");
    assert_eq!(company.opt_out(&format!("account:1 {zeros}")).await, "");
    company.opt_out(&company.tokens(&format!("account:1 {zeros}")).await).await;
    company.set(&format!("{zeros} email:invalid account:1"), "sale", "").await.unwrap_err();
    brand.expect(&zeros, Decision::Allow, "VALUE_PLACEHOLDER device").await;
    company.opt_out(&zeros).await;
    brand.expect(&zeros, Decision::Deny, "VALUE_PLACEHOLDER device").await;
    brand.expect(&format!("account:2 {zeros}"), Decision::Allow, "").await;

    for null in
        ["account:null", "account:#undefined", "account:nan", &company.tokens("account:None").await]
    {
        company.set(&format!("email:bob@example.com {null}"), "analytics", "").await.unwrap();
        company.link(&format!("account:3 email:cyd@example.com {null}")).await.unwrap();
        let linked = company.link(&format!("account:3 {null}")).await;
        assert_rejected(linked, Code::InvalidArgument, "LINK_INVALID");
        company.opt_out(&format!("email:ada@example.com {null}")).await;
        brand.expect("email:bob@example.com account:3", Decision::Allow, "").await;
    }
    // Ada's opt-out counts for the placeholder alone, but only an anonymous one reaches Bob.
    let bob = "email:bob@example.com account:null";
    company.expect("account:null", Decision::Deny, "VALUE_PLACEHOLDER account").await;
    company.expect(bob, Decision::Allow, "VALUE_PLACEHOLDER account").await;
    company.opt_out("account:null").await;
    company.expect(bob, Decision::Deny, "VALUE_PLACEHOLDER account").await;
}

#[tokio::test]
async fn foreign_token_is_translated_rejected_or_reported() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let (company, brand) = (Calls(&node, "company"), Calls(&node, "brand"));
    let token = brand.tokens("account:1").await;
    let unrelated = Calls(&node, "default").set(&token, "sale", "").await;
    assert_rejected(unrelated, Code::InvalidArgument, "IDENTIFIER_INVALID");
    assert_eq!(company.tokens(&token).await, company.tokens("account:1").await);
    assert_eq!(company.opt_out(&token).await, "");
    company.expect("account:1", Decision::Deny, "").await;
    assert_eq!(brand.opt_out(&company.tokens("account:2").await).await, "TOKEN_UNVERIFIED account");
}

#[tokio::test]
async fn partial_opt_out_lists_the_recorded_identifiers() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    let mut many: Vec<_> = (1..=18).map(|number| format!("device:{number}")).collect();
    many[1] = "email:invalid".to_owned();
    let error = calls.set(&many.join(" "), "sale", "").await.unwrap_err();
    assert!(error.message().contains("from 1: 1, 3, 4,"), "{error}");
    assert!(error.message().contains("15, 16; correct"), "{error}");
    calls.expect("device:16", Decision::Deny, "").await;
    calls.expect("device:17", Decision::Allow, "").await;
}

#[tokio::test]
async fn link_with_a_misspelled_type_warns_its_creator() {
    let node = Node::start().await;
    Calls(&node, "default").opt_out("email:ada@example.com").await;
    let identifiers = subject("emial:bob@example.com");
    let page = v1::CreatePageLinkRequest { identifiers: identifiers.clone(), ..Default::default() };
    let page = node.preferences().create_page_link(page).await.unwrap().into_inner();
    let link = v1::CreateLinkRequest { identifiers, purposes: words("sale"), ..Default::default() };
    let link = node.preferences().create_link(link).await.unwrap().into_inner();
    assert_eq!(summary(&link.warnings), "TYPE_NOT_EMAIL emial email");
    assert_eq!(link.warnings, page.warnings);
}

#[tokio::test]
async fn token_has_the_same_effect_as_its_value() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    let account = format!("account:{UUID}");
    let token = calls.tokens(&account).await;
    calls.opt_out(&account).await;
    assert_eq!(calls.tokens(&account).await, token);
    calls.set(&token, "", "sale").await.unwrap();
    calls.link(&format!("{account} email:ada@example.com")).await.unwrap();
    calls.expect(&account, Decision::Allow, "").await;

    let hash = hex::encode(value_sha256("bob@example.com"));
    calls.link(&calls.tokens(&format!("sha256_email:{hash} account:2")).await).await.unwrap();
    calls.opt_out("id:account:2").await;
    calls.expect("email:bob@example.com", Decision::Deny, "").await;
    calls.expect("id:bob@example.com device:1", Decision::Allow, "TYPE_NOT_EMAIL id email").await;
}

#[tokio::test]
async fn other_words_for_a_type_match_or_warn() {
    let node = Node::start().await;
    let calls = Calls(&node, "default");
    let hash = hex::encode(value_sha256("ada@example.com"));
    assert_eq!(calls.opt_out(&format!("hashed_email:{hash} customer_id:42")).await, "");
    for who in ["email:ada@example.com", "id:email:Ada@example.com", &format!("email_hash:{hash}")]
    {
        calls.expect(who, Decision::Deny, "").await;
    }
    calls.expect("account:42", Decision::Allow, "TYPE_UNKNOWN account customer_id").await;
    calls.expect("account:1 customer_id:2", Decision::Allow, "").await;
}

#[tokio::test]
async fn written_synonym_is_reported_until_declared_or_joined() {
    for (declared, aliases) in [("account user_id idfa gaid", ""), ("", "user_id=account")] {
        let node = Node::start().await;
        let calls = Calls(&node, "default");
        calls.opt_out("account:1 idfa:1 gaid:1").await;
        assert_eq!(calls.opt_out("user_id:2").await, "TYPE_UNKNOWN user_id account");
        let warning = "POSSIBLE_SYNONYM user_id account";
        assert_eq!(calls.opt_out("user_id:3").await, warning);
        calls.expect("user_id:4", Decision::Allow, warning).await;
        calls.expect("user_id:4 account:5 idfa:6", Decision::Allow, "").await;
        let services = calls.services().await;
        assert_eq!(services.written_types[0].synonyms, ["user_id=account"]);
        assert_eq!(services.mistakes, []);

        calls.configure(declared, aliases).await.unwrap();
        calls.expect("user_id:4", Decision::Allow, "").await;
        assert_eq!(calls.services().await.written_types[0].synonyms, [""; 0]);
    }
}
