//! Embeds the data files in `exports`.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=exports");
    let mut entries = Vec::new();
    for entry in fs::read_dir("exports")? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if Path::new(&name).extension().is_some_and(|extension| extension == "toml") {
            let path = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/exports/{name}")"#);
            entries.push(format!("include_str!({path})"));
        }
    }
    entries.sort_unstable();
    let out_dir = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    fs::write(Path::new(&out_dir).join("exports.rs"), format!("&[{}]", entries.join(",\n")))
}
