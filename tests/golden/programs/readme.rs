//! The Rust snippet of the README.

use refrain::client::{Client, identifier};
use refrain::proto::v1::CheckRequest;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::builder().endpoint("http://127.0.0.1:7400").service("newsletter").build()?;
    let question = CheckRequest {
        identifiers: vec![identifier::email("ada@example.com")],
        purpose: "marketing.email".to_owned(),
        ..Default::default()
    };
    match client.check(question).await {
        Ok(_) => println!("send"),
        Err(denied) => println!("do not send: {denied}"),
    }
    Ok(())
}
