//! Runs a real proxy with an example configuration from `deploy`, changing only the ports.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::{KillOnDrop, free_port, root, skip};

/// The access token for proxies that read it from `REFRAIN_TOKEN`.
pub const TOKEN: &str = "proxy";

pub struct Proxy {
    _child: KillOnDrop,
    pub address: String,
    pub log: std::path::PathBuf,
}

impl Proxy {
    /// Starts `program` with an example configuration from `deploy`. Returns `None` if `program` is
    /// not installed.
    ///
    /// `listen_port` is the port that the proxy listens on in the example. `upstreams` maps each of
    /// the example's other ports to an actual address.
    pub fn start(
        program: &str,
        example: &str,
        listen_port: &str,
        upstreams: &[(&str, &str)],
        dir: &Path,
    ) -> Option<Self> {
        let path = root().join("deploy").join(example);
        let text = std::fs::read_to_string(&path).unwrap();
        let address = format!("127.0.0.1:{}", free_port());
        let ports = [upstreams, &[(listen_port, &*address)]].concat();
        // Replace via placeholders, because one port may be a substring of another.
        let text = ports.iter().fold(text, |text, (port, _)| {
            assert!(text.contains(port), "port {port} does not occur in {example}");
            text.replace(port, &format!("<{port}>"))
        });
        let text = ports.iter().fold(text, |text, (port, address)| {
            text.replace(&format!("<{port}>"), address.rsplit_once(':').unwrap().1)
        });
        let envoy = std::env::var("TEST_ENVOY").unwrap_or_else(|_| "envoy".to_owned());
        let (program, args) = match program {
            "envoy" => (&*envoy, "--disable-hot-restart|--log-level|warning|-c"),
            // Run nginx as a single process, so that killing it leaves no workers behind.
            "nginx" => (program, "-g|daemon off; master_process off; pid nginx.pid;|-p|.|-c"),
            "caddy" => (program, "run|--config"),
            "traefik" => (
                program,
                &*format!(
                    "--global.checknewversion=false|--entrypoints.shop.address={address}|\
                     --providers.file.filename"
                ),
            ),
            _ => (program, "-db|-f"),
        };
        let file = dir.join(path.file_name().unwrap());
        std::fs::write(&file, text).unwrap();
        let log = dir.join("balancer.log");
        let output = std::fs::File::create(&log).unwrap();
        let started = Command::new(program)
            .args(args.split('|'))
            .arg(&file)
            .envs([("HOME", dir), ("REFRAIN_TOKEN", TOKEN.as_ref())])
            .current_dir(dir)
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn();
        let Ok(child) = started else {
            let needed = if program == "traefik" { program } else { "balancers" };
            skip(needed, &format!("{program} is not installed"));
            return None;
        };
        Some(Self { _child: KillOnDrop(child), address, log })
    }
}
