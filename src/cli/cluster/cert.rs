//! `refrain cert`: issues TLS certificates for clusters that have no CA of their own.

use std::{
    fs,
    io::Write as _,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_cli_client::{CommandError, CommandResult, Output, exit};
use refrain_command::target::{Target, finish};
use refrain_net::tls::certificate::check_issued;
use serde_json::json;
use zeroize::Zeroizing;

const DAY: Duration = Duration::from_hours(24);
const CA_CERT_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
/// The CA is long-lived because replacing it means updating every client that trusts it.
const CA_VALIDITY_DAYS: u32 = 3_650;

/// Issue a TLS certificate for a node or client
///
/// Creates a CA (`ca.pem` and `ca.key`) if none exists. Distribute `ca.pem` to clients (--ca-file)
/// and keep `ca.key` secret. To renew a certificate, run the same command again; nodes reload the
/// file automatically.
#[derive(Debug, Args)]
pub struct CertArgs {
    /// For a node, the host name or IP address that clients connect to; for a client, a name such
    /// as `mailer` or `spiffe://example.org/mailer`
    #[arg(required = true, value_name = "HOST")]
    names: Vec<String>,

    /// Directory for the certificate and CA files
    #[arg(long = "folder", default_value = ".", value_name = "DIR")]
    directory: PathBuf,

    /// Validity period of the certificate, in days
    #[arg(
        long,
        default_value = "365",
        value_parser = clap::value_parser!(u32).range(1..=3_650),
        value_name = "DAYS"
    )]
    days: u32,
}

impl CertArgs {
    pub fn run(self, output: &Output) -> CommandResult {
        let Some(first) = self.names.first() else {
            return Err(CommandError::usage("specify a host or client name"));
        };
        let file = self.directory.join(format!("{}.pem", file_name(first)));
        let ca_file = self.directory.join(CA_CERT_FILE);
        if file == ca_file {
            return Err(CommandError::usage(format!(
                "{CA_CERT_FILE} is reserved for the CA certificate; choose another name"
            )));
        }
        let names = self.names.iter().map(|name| san(name));
        let names: Vec<SanType> = names.collect::<Result<_, _>>()?;
        fs::create_dir_all(&self.directory)
            .map_err(CommandError::file("create", &self.directory))?;
        let issuer = self.issuer(output)?;
        let mut params = params(first, self.days);
        params.subject_alt_names = names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Allow both server and client authentication, because this command issues the same kind of
        // certificate to nodes and clients.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().map_err(generation_failed)?;
        let certificate = params.signed_by(&key, &issuer).map_err(generation_failed)?;
        let text = Zeroizing::new(certificate.pem() + &Zeroizing::new(key.serialize_pem()));
        let ca = fs::read(&ca_file).map_err(CommandError::file("read", &ca_file))?;
        check_issued(text.as_bytes(), &ca, SystemClock.now().0).map_err(|error| {
            CommandError::data(format!(
                "no certificate was written, because {} would not validate it: {error}",
                ca_file.display()
            ))
            .advise(format!(
                "make sure that {CA_KEY_FILE} is the key of {CA_CERT_FILE}, or pass a different \
                 --folder to create a new CA"
            ))
        })?;
        finish(vec![stage_file(&file, &text, 0o600)?])?;
        let json = json!({ "certificate": file, "authority": ca_file, "days": self.days });
        output.show(file.display().to_string(), json)?;
        output.note(format_args!(
            "wrote the certificate and its private key to {} (valid for {} days)\n  on a node, set \
             tls_cert = \"{}\"\n  on a client, pass --cert-file {}\n  to trust the CA, pass \
             --ca-file {}",
            file.display(),
            self.days,
            file.display(),
            file.display(),
            ca_file.display()
        ));
        Ok(exit::OK)
    }

    /// Loads the CA from the directory, or creates one if none exists.
    fn issuer(&self, output: &Output) -> Result<Issuer<'static, KeyPair>, CommandError> {
        let [certificate, key] = [CA_CERT_FILE, CA_KEY_FILE].map(|name| self.directory.join(name));
        if certificate.exists() || key.exists() {
            let read =
                |path: &Path| fs::read_to_string(path).map_err(CommandError::file("read", path));
            let (certificate, key) = (read(&certificate)?, Zeroizing::new(read(&key)?));
            return KeyPair::from_pem(&key)
                .and_then(|key| Issuer::from_ca_cert_pem(&certificate, key))
                .map_err(|error| {
                    CommandError::data(format!(
                        "cannot load {CA_CERT_FILE} and {CA_KEY_FILE} from {}: {error}",
                        self.directory.display()
                    ))
                    .advise(
                        "restore the original files, or pass a different --folder to create a \
                         new CA",
                    )
                });
        }
        let pair = KeyPair::generate().map_err(generation_failed)?;
        // Give each CA a unique name, so that a verifier does not pick another CA with the same
        // name and a different key.
        let number = hex::encode(&pair.public_key_raw()[1..5]);
        let mut params = params(&format!("refrain {number}"), CA_VALIDITY_DAYS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let signed = params.self_signed(&pair).map_err(generation_failed)?;
        finish(vec![
            stage_file(&key, &Zeroizing::new(pair.serialize_pem()), 0o600)?,
            stage_file(&certificate, &signed.pem(), 0o644)?,
        ])?;
        output.note(format_args!(
            "created a new CA: distribute {} to clients and keep {} secret",
            certificate.display(),
            key.display()
        ));
        Ok(Issuer::new(params, pair))
    }
}

fn params(name: &str, days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(SystemClock.now().0);
    // Backdate the certificate to tolerate clock skew.
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    params.use_authority_key_identifier_extension = true;
    params
}

/// Parses a subject alternative name: an IP address, URI, email address or DNS name.
fn san(name: &str) -> Result<SanType, CommandError> {
    let text = || {
        name.try_into().map_err(|_| {
            CommandError::usage(format!(
                "`{name}` is not ASCII; write host names in Punycode (xn--...)"
            ))
        })
    };
    if name.trim().is_empty() || name.contains(char::is_whitespace) {
        return Err(CommandError::usage(
            "a certificate name must not be empty or contain whitespace",
        ));
    }
    Ok(if let Ok(address) = name.parse::<IpAddr>() {
        SanType::IpAddress(address)
    } else if name.contains("://") {
        SanType::URI(text()?)
    } else if name.contains('@') {
        SanType::Rfc822Name(text()?)
    } else if name.contains([',', '[']) || has_port(name) {
        return Err(CommandError::usage(format!(
            "`{name}` matches no host; pass each host as its own argument, without a port or \
             brackets"
        )));
    } else {
        SanType::DnsName(text()?)
    })
}

fn has_port(name: &str) -> bool {
    let parts = name.split_once(':');
    parts.is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

/// Converts a name to a safe file name: `spiffe://example.org/mailer` becomes
/// `spiffe-example.org-mailer`.
fn file_name(name: &str) -> String {
    let parts = name.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c));
    let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    parts.join("-").trim_start_matches('.').to_owned()
}

fn generation_failed(error: impl std::fmt::Display) -> CommandError {
    CommandError::other(format!("cannot generate the certificate: {error}"))
}

/// Writes `text` to a temporary file, which `finish` renames to `path`.
fn stage_file(path: &Path, text: &str, mode: u32) -> Result<Target, CommandError> {
    let target = Target::create(path, true, mode)?;
    let result = (&*target.file).write_all(text.as_bytes());
    result.map_err(CommandError::file("write", path))?;
    Ok(target)
}
