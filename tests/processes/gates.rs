//! Embedded gates and `refrain gate` sidecars against real nodes.

use refrain::client::{
    Client,
    gate::{Answer, Gate, GateOptions},
    identifier,
};
use refrain::proto::v1::{
    self, CheckRequest, Reason, decision_service_client::DecisionServiceClient,
};
use rustix::process::Signal;
use test_support::{
    builders::{check_request, email, report_request, stream_request},
    channel, eventually, expect, fetch,
    gated::Gated,
    get_page, http_client, refrain,
};

fn run(address: &str, line: &str, status: i32) -> String {
    expect(&refrain(address, &line.split(' ').collect::<Vec<_>>()), status)
}

/// Starts a single node with a long gate lease, so that leases do not expire on a busy machine.
async fn start() -> (Gated, String) {
    let gated = Gated::start(1).await;
    let node = gated.cluster.nodes[0].client.clone();
    run(&node, "gates --lease 30s", 0);
    (gated, node)
}

fn check_locally(gate: &Gate, name: &str) -> Answer {
    gate.check(&[email(&format!("{name}@example.com"))], "marketing.email")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gate_applies_restrictions_before_write_is_acknowledged() {
    let (gated, node) = start().await;
    run(&node, "namespace add company", 0);
    run(&node, "opt-in --email zoe@example.com --purpose profiling --evidence form", 0);
    run(&node, "opt-out --namespace company --email eve@example.com --all", 0);
    let client = gated.client().service("mailer").build().unwrap();
    let part = GateOptions {
        purposes: vec!["marketing".to_owned()],
        exact_up_to: 0,
        ..Default::default()
    };
    let (filter, gate) = (client.gate_with(part).await.unwrap(), client.gate().await.unwrap());
    let account = [identifier::value("account", "7")];
    let (person, permit) =
        (gate.person(&account).unwrap(), client.permit(account, "marketing.email").await.unwrap());
    let token = permit.token();
    assert_eq!(
        [
            check_locally(&gate, "ada"),
            check_locally(&filter, "ada"),
            gate.check_person(&person, "marketing")
        ],
        [Answer::Allow; 3]
    );
    assert_eq!(
        [
            filter.check(&[email("a@example.com")], "sale"),
            gate.check(&[email("a")], "sale"),
            filter.check_person(&person, "marketing")
        ],
        [Answer::Ask; 3]
    );

    run(&node, "identifiers link --email ada@example.com --id account:7", 0);
    assert!(!token.is_cancelled());
    run(&node, "opt-out --email Ada@example.com --purpose marketing", 0);
    assert!(token.is_cancelled());
    assert_eq!(permit.check().unwrap_err().answer().unwrap().reason(), Reason::OptedOut);
    assert_eq!(
        [
            check_locally(&gate, "ada"),
            gate.check_person(&person, "marketing"),
            check_locally(&filter, "ada")
        ],
        [Answer::Deny, Answer::Deny, Answer::Ask]
    );
    let responses = filter
        .ask_all(vec![
            check_request("bob@example.com", "marketing"),
            check_request("ada@example.com", "marketing"),
            check_request("bob@example.com", "sale"),
        ])
        .await;
    assert_eq!(responses.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true]);

    // The cluster accepts a decision ID that was issued by a gate.
    let report = v1::Processing {
        identifiers: vec![email("bob@example.com")],
        purpose: "marketing".to_owned(),
        decision_id: responses[0].as_ref().unwrap().answer().decision_id.clone(),
        processed_at: Some(refrain::node::lists::now()),
        ..Default::default()
    };
    let judged = client.report_processing(report_request("mailer", vec![report])).await.unwrap();
    assert!(judged.violations.is_empty() && judged.refused.is_empty(), "{judged:?}");

    let list = gated.cluster.dir.path().join("list.csv");
    std::fs::write(&list, "email\nbob@example.com\n").unwrap();
    run(&node, &format!("import {} --purpose marketing", list.display()), 0);
    assert_eq!(
        [check_locally(&gate, "bob"), check_locally(&gate, "eve")],
        [Answer::Deny, Answer::Allow]
    );
    run(
        &node,
        "opt-in --email kim@example.com --purpose marketing --evidence yes --valid-for 3",
        0,
    );
    assert_eq!(check_locally(&gate, "kim"), Answer::Ask);
    gate.ask(check_request("kim@example.com", "marketing")).await.unwrap();

    run(&node, "namespace configure default --phone-country DE", 0);
    assert_eq!(gate.check_person(&person, "sale"), Answer::Ask);

    // The new parent namespace already contains opt-outs. The gates must fetch a new snapshot to
    // load them.
    run(&node, "namespace configure default --parent company", 0);
    assert!(
        check_locally(&gate, "eve") != Answer::Allow
            && check_locally(&filter, "eve") != Answer::Allow
    );
    eventually("the gates load a new snapshot", || async {
        (check_locally(&gate, "eve") == Answer::Deny
            && check_locally(&filter, "joe") == Answer::Allow)
            .then_some(())
    })
    .await;
    assert_eq!(check_locally(&filter, "eve"), Answer::Ask);
    run(&node, "schema floor 1", 0);
    assert_eq!(
        gate.ask(check_request("joe@example.com", "sale"))
            .await
            .unwrap_err()
            .error()
            .unwrap()
            .reason(),
        "SCHEMA_TOO_OLD"
    );

    assert!(run(&node, "gates", 0).contains("mailer"));
    gate.close().await;
    assert!(gate.lease().is_err());
    drop(filter);
    eventually("both gates are deregistered", || async {
        client.gates().await.unwrap().gates.is_empty().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sidecar_honors_gpc_until_later_opt_in() {
    let (gated, node) = start().await;
    let rules = gated.cluster.dir.path().join("rules.toml");
    let rule = "[shop]\nprincipal = 'local'\npurpose = 'header:X-For'\n\
         person.email = 'header:X-Email'\nallow_anonymous = true";
    std::fs::write(&rules, rule).unwrap();
    let sidecar = gated.sidecar(&["--proxies", rules.to_str().unwrap()]);
    let http = http_client();
    let status = |purpose: &str, email: &str| {
        let request = http.get(format!("http://{}/authorize/shop", sidecar.address));
        let request = request.header("x-for", purpose).header("x-email", email);
        fetch(request.header("sec-gpc", "1")).unwrap().0
    };
    let opt_in = "opt-in --email ada@example.com --purpose sale --evidence form";
    assert_eq!(status("sale", ""), 403);
    assert_eq!(status("analytics", ""), 200);
    run(&node, opt_in, 0);
    assert_eq!(status("sale", "ada@example.com"), 403);
    let signal = http
        .post(format!("http://{node}/v1/default/signals"))
        .header("content-type", "application/json")
        .header("sec-gpc", "1")
        .body(r#"{"identifiers":[{"type":"email","value":"ada@example.com"}]}"#);
    assert_eq!(fetch(signal).unwrap().0, 200);
    run(&node, opt_in, 0);
    assert_eq!(status("sale", "ada@example.com"), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sidecar_serves_same_api_as_node() {
    let (gated, node) = start().await;
    let socket = gated.cluster.dir.path().join("gate.sock").display().to_string();
    let sidecar = gated.sidecar(&[
        "--socket",
        &socket,
        "--proxies",
        concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/proxies/rules.toml"),
    ]);
    let http = http_client();
    let url = |path: &str| format!("http://{}{path}", sidecar.address);
    let post = |path: &str, body: &str| {
        let request = http.post(url(path)).header("content-type", "application/json");
        fetch(request.body(body.to_owned())).unwrap().1
    };
    let (by_socket, ada) = (
        Client::builder().endpoint(format!("unix:{socket}")).build().unwrap(),
        r#""identifiers":[{"type":"email","value":"ada@example.com"}]"#,
    );
    for (allows, decision) in [(true, r#""decision":"allow""#), (false, r#""decision":"deny""#)] {
        run(
            &sidecar.address,
            "check --email ada@example.com --purpose sale",
            if allows { 0 } else { 3 },
        );
        assert_eq!(
            by_socket.batch_check(vec![check_request("ada@example.com", "sale")]).await[0].is_ok(),
            allows
        );
        let request = format!(r#"{{{ada},"purpose":"sale"}}"#);
        assert!(post("/v1/default/check", &request).contains(decision));
        assert!(
            post("/v1/default/batch-check", &format!(r#"{{"items":[{request}]}}"#))
                .contains(decision)
        );
        assert_eq!(
            fetch(
                http.get(url("/authorize/shop"))
                    .header("x-email", "ada@example.com")
                    .header("x-forwarded-uri", "/")
            )
            .unwrap()
            .0,
            if allows { 200 } else { 403 }
        );
        let request =
            tokio_stream::iter([stream_request("1", check_request("ada@example.com", "sale"))]);
        let response = DecisionServiceClient::new(channel(&sidecar.address).unwrap())
            .check_stream(request)
            .await
            .unwrap()
            .into_inner()
            .message()
            .await;
        assert_eq!(format!("{response:?}").contains("decision: Allow"), allows, "{response:?}");
        run(&sidecar.address, "opt-out --email ada@example.com --all", 0);
    }
    assert_eq!(sidecar.decided(), 12);
    assert!(post("/v1/default/preferences:query", &format!("{{{ada}}}")).contains("opt_out"));
    assert!(
        run(&sidecar.address, "check --email ada@example.com --purpose sal", 65)
            .contains("did you mean `sale`")
    );
    let stamped = by_socket
        .check(CheckRequest { want_stamp: true, ..check_request("bob@example.com", "sale") })
        .await
        .unwrap();
    assert_eq!((stamped.answer().reason(), sidecar.decided()), (Reason::DefaultAllow, 12));
    assert_eq!(
        ["/readyz", "/console"].map(|path| fetch(http.get(url(path))).unwrap().0),
        [200, 404]
    );
    sidecar.signal(Signal::TERM);
    eventually("the sidecar is deregistered", || async {
        run(&node, "gates", 0).contains("No gates are registered").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gate_decides_under_former_purpose_names() {
    let (gated, node) = start().await;
    let client = gated.client().service("mailer").build().unwrap();
    let former = GateOptions { purposes: vec!["marketing".to_owned()], ..Default::default() };
    let gate = client.gate_with(former).await.unwrap();
    for line in [
        "opt-out --email ada@example.com --purpose marketing.email",
        "purpose rename marketing.email marketing.mail",
        "purpose rename marketing offers",
    ] {
        run(&node, line, 0);
    }
    let decide = |name, purpose| gate.check(&[email(&format!("{name}@example.com"))], purpose);
    for purpose in ["offers.mail", "offers.email", "marketing.mail", "marketing.email"] {
        let responses = ["ada", "bob"].map(|name| decide(name, purpose));
        assert_eq!(responses, [Answer::Deny, Answer::Allow], "{purpose}");
    }
    for purpose in ["marketing.unknown", "sale", "*", "Marketing"] {
        assert_eq!(decide("bob", purpose), Answer::Ask, "{purpose}");
    }

    // The decision ID is bound to the purpose name used in the request.
    let allowed = gate.ask(check_request("bob@example.com", "marketing.email")).await.unwrap();
    let report = v1::Processing {
        identifiers: vec![email("bob@example.com")],
        purpose: "marketing.email".to_owned(),
        decision_id: allowed.answer().decision_id.clone(),
        processed_at: Some(refrain::node::lists::now()),
        ..Default::default()
    };
    let request = report_request("mailer", vec![report]);
    let result = client.report_processing(request).await.unwrap();
    assert!(result.violations.is_empty() && result.refused.is_empty(), "{result:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gates_command_marks_late_gate_through_any_node() {
    let gated = Gated::start(2).await;
    run(&gated.cluster.nodes[0].client, "gates --lease 30s", 0);
    let _running = gated.sidecar(&["--service", "running"]);
    let paused = gated.sidecar(&["--service", "paused"]);
    paused.signal(Signal::STOP);
    for node in &gated.cluster.nodes {
        eventually("only the paused gate is late", || async {
            let table = run(&node.client, "gates", 0);
            let shows = |service, status| {
                let mut lines = table.lines();
                lines.any(|line| line.contains(service) && line.contains(status))
            };
            (shows("paused", "late: may delay writes by up to") && shows("running", "ok"))
                .then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_import_waits_for_lease_of_paused_gate() {
    let gated = Gated::start(1).await;
    let node = &gated.cluster.nodes[0].client;
    let paused = gated.sidecar(&[]);
    paused.signal(Signal::STOP);
    let part = "--cut\r\nContent-Disposition: form-data; name=";
    let form = format!(
        "{part}\"purpose\"\r\n\r\nsale\r\n{part}\"what\"\r\n\r\nimport\r\n\
         {part}\"file\"; filename=\"list.csv\"\r\n\r\nemail\nada@example.com\n\r\n--cut--\r\n"
    );
    let request = http_client()
        .post(format!("http://{node}/console/lists/import"))
        .header("content-type", "multipart/form-data; boundary=cut")
        .header("sec-fetch-site", "same-origin");
    let (_, page) = fetch(request.body(form)).unwrap();
    assert!(page.contains("Imported 1 row"), "{page}");
    let table = run(node, "gates", 0);
    assert!(table.contains("lease expired"), "{table}");
}

#[tokio::test]
async fn gate_is_rejected_if_token_key_authenticates_peers() {
    let gated = Gated::with_peer_key(1, "5b").await;
    let rejected = gated.client().build().unwrap().gate().await.unwrap_err();
    assert!(rejected.message().contains("peer_key_file"), "{rejected}");
    assert!(
        run(&gated.cluster.nodes[0].client, "gate --listen 0.0.0.0:0", 64)
            .contains("must be a loopback address")
    );
}

/// Anyone running a gate has the token key and could start a node with that key. The token key
/// alone must therefore not be enough to sign preference center links. This must hold even if a
/// cluster has no registered gates. The cluster may have been restored from a backup, in which case
/// it has no record of its earlier gates.
#[tokio::test]
async fn token_key_signs_only_unsubscribe_links() {
    let (gated, holder) = (Gated::start(1).await, Gated::with_peer_key(1, "5b").await);
    let identifiers = vec![email("ada@example.com")];
    let page = async |of: &Gated| {
        let request =
            v1::CreatePageLinkRequest { identifiers: identifiers.clone(), ..Default::default() };
        let client = of.client().build().unwrap();
        client.create_page_link(request).await.unwrap().path
    };
    let link = v1::CreateLinkRequest {
        identifiers: identifiers.clone(),
        purposes: vec!["sale".to_owned()],
        ..Default::default()
    };
    let client = holder.client().build().unwrap();
    let link = client.create_link(link).await.unwrap().path;
    let node = &gated.cluster.nodes[0].client;
    let opens = |path: &str| get_page(&format!("http://{node}{path}")).is_ok();
    assert!(opens(&link) && opens(&page(&gated).await));
    assert!(!opens(&page(&holder).await));
}
