//! Emulates Chrome on an Android phone.

use serde_json::json;

use super::connection::Command;

/// Returns the user agent of the same Chrome version on Android.
pub fn user_agent(desktop: &str) -> String {
    let products = desktop.split_once(") ").map_or(desktop, |(_, products)| products);
    format!("Mozilla/5.0 (Linux; Android 10; K) {}", products.replace(" Safari", " Mobile Safari"))
}

/// Returns the commands that emulate the phone in a page, frame or worker.
pub fn emulate(session: &str, kind: &str, user_agent: &str) -> Vec<Command> {
    let command = |method, params| Command::new(session, method, params);
    let hints = json!({
        "mobile": true,
        "platform": "Android",
        "platformVersion": "14.0.0",
        "architecture": "",
        "model": "Pixel 8",
    });
    let identity =
        json!({ "userAgent": user_agent, "platform": "Linux armv81", "userAgentMetadata": hints });
    let mut commands = vec![command("Network.setUserAgentOverride", identity)];
    if kind.contains("worker") {
        // The override does not change this property in shared workers and service workers.
        let property = json!({ "value": user_agent });
        let expression = format!("Object.defineProperty(navigator, 'userAgent', {property})");
        commands.push(command("Runtime.evaluate", json!({ "expression": expression })));
    } else {
        let touch = json!({ "enabled": true, "maxTouchPoints": 5 });
        commands.push(command("Emulation.setTouchEmulationEnabled", touch));
    }
    if kind == "page" {
        let screen = json!({ "width": 412, "height": 915, "deviceScaleFactor": 2, "mobile": true });
        commands.push(command("Emulation.setDeviceMetricsOverride", screen));
    }
    commands
}
