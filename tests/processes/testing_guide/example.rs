//! The example itself, which differs from the guide only in the path of the binary.

use std::{error::Error, time::Duration};

use http::{Request, Response};
use refrain::client::{Client, guard::GuardLayer, identifier};
use refrain::proto::v1::{CheckRequest, SetOptOutRequest};
use tower::{Layer as _, ServiceExt as _};

#[tokio::test]
async fn opt_out_blocks_handler() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let _node = tokio::process::Command::new(env!("CARGO_BIN_EXE_refrain"))
        .args(["serve", "--data=data", "--ready-file=ready", "--log=error"])
        .args(["--listen=127.0.0.1:0", "--peer-listen=127.0.0.1:0"])
        .current_dir(&directory)
        .kill_on_drop(true)
        .spawn()?;
    let ready = directory.path().join("ready");
    for _ in (0..600).take_while(|_| !ready.exists()) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let ready: serde_json::Value = serde_json::from_slice(&std::fs::read(ready)?)?;
    let client = Client::builder()
        .endpoint(ready["client"].as_str().ok_or("no address")?)
        .deadline(Duration::from_secs(30))
        .build()?;

    let guard = GuardLayer::http(client.clone(), |_: &Request<()>| {
        Some(CheckRequest {
            identifiers: vec![identifier::email("ada@example.com")],
            purpose: "personalization".to_owned(),
            ..Default::default()
        })
    });
    let handler = async |_| Ok::<_, std::io::Error>(Response::new(String::new()));
    let service = guard.layer(tower::service_fn(handler));
    let get = || service.clone().oneshot(Request::new(()));

    assert_eq!(get().await?.status(), 200);
    let opt_out = SetOptOutRequest {
        identifiers: vec![identifier::email("ada@example.com")],
        purposes: vec!["personalization".to_owned()],
        ..Default::default()
    };
    client.opt_out(opt_out).await?;
    assert_eq!(get().await?.status(), 403);
    Ok(())
}
