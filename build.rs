//! Compiles the proto files with `protox`, so that the build does not require `protoc`.
//!
//! This is the build script of `refrain-proto`. It runs in `src/proto`.

use std::path::{Path, PathBuf};

use protox::{prost::Message as _, prost_reflect::prost_types::FileDescriptorSet};

/// The public API. Its descriptors are also used for server reflection.
const PUBLIC_PREFIXES: [&str; 16] = [
    "refrain/v1/types.proto",
    "refrain/v1/leaf.proto",
    "refrain/v1/journal.proto",
    "refrain/v1/monitor.proto",
    "refrain/v1/audit.proto",
    "refrain/v1/decision.proto",
    "refrain/v1/explanation.proto",
    "refrain/v1/preference.proto",
    "refrain/v1/watch.proto",
    "refrain/v1/registry.proto",
    "refrain/v1/override.proto",
    "refrain/v1/stamp.proto",
    "refrain/v1/cluster.proto",
    "refrain/v1/backup.proto",
    "refrain/v1/gate.proto",
    "refrain/v1/sync.proto",
];

/// The standard gRPC health check. Only the messages are generated; the server comes from a
/// dependency.
const HEALTH: &str = "grpc/health/v1/health.proto";

/// Envoy's external authorization API.
const ENVOY: &str = "envoy/authorization.proto";

/// The peer protocol and the storage formats.
const INTERNAL: [&str; 2] = ["internal/peer.proto", "internal/persisted.proto"];

pub fn main() -> anyhow::Result<()> {
    // `proto` is normally a symlink to the top-level `proto` directory. Fall back to the relative
    // path if the checkout does not support symlinks.
    let include = if Path::new("proto").is_dir() { ["proto"] } else { ["../../proto"] };
    println!("cargo:rerun-if-changed={}", include[0]);
    let out = PathBuf::from(std::env::var("OUT_DIR")?);

    let server = std::env::var_os("CARGO_FEATURE_SERVER").is_some();

    let public = protox::compile(PUBLIC_PREFIXES, include)?;
    std::fs::write(out.join("refrain_descriptor.bin"), public.encode_to_vec())?;
    std::fs::write(out.join("rpcs.rs"), list_rpcs(&public))?;
    // Generate `prost::Name` impls, which the `json` module uses to look up message descriptors.
    let mut named = tonic_prost_build::Config::new();
    named.enable_type_names();
    named.btree_map([".refrain.v1.RenewLeaseRequest"]);
    tonic_prost_build::configure()
        .build_server(server)
        .codec_path("crate::Codec")
        .bytes(".refrain.v1.Leaf")
        .bytes(".refrain.v1.StoredEvent")
        .compile_fds_with_config(public, named)?;

    let health = protox::compile([HEALTH], include)?;
    tonic_prost_build::configure().build_server(false).build_client(false).compile_fds(health)?;

    if server {
        tonic_prost_build::configure()
            .build_client(false)
            .compile_fds(protox::compile([ENVOY], include)?)?;
    }
    if std::env::var_os("CARGO_FEATURE_GATE").is_some() {
        let mut internal = protox::compile(INTERNAL, include)?;
        // The internal protos import files from `refrain.v1`. Remove the service definitions from
        // the imported files. Otherwise, code would be generated for those services, and would
        // overwrite the code that was already generated for the whole `refrain.v1` package.
        for file in internal.file.iter_mut().filter(|file| file.package() == "refrain.v1") {
            file.service.clear();
        }
        tonic_prost_build::configure()
            .bytes(".")
            .extern_path(".refrain.v1", "crate::v1")
            .compile_fds(internal)?;
    }
    Ok(())
}

/// Returns the generated part of `rpc.rs`: one macro call for each RPC, and the service names.
fn list_rpcs(public: &FileDescriptorSet) -> String {
    let (mut lines, mut services) = (Vec::new(), Vec::new());
    for service in public.file.iter().flat_map(|file| &file.service) {
        let name = format!("refrain.v1.{}", service.name());
        for method in &service.method {
            let path = format!("/{name}/{}", method.name());
            let [request, response] = [method.input_type(), method.output_type()]
                .map(|message| message.replace(".refrain.v1.", "v1::"));
            lines.push(format!("rpc!({path:?}, {request}, {response});"));
        }
        services.push(name);
    }
    lines.push("/// The full names of the public services.".to_owned());
    lines.push(format!("pub const SERVICES: [&str; {}] = {services:?};", services.len()));
    lines.join("\n")
}
