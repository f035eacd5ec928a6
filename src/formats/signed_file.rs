//! Verification of any file that a node signs: a receipt, a document or a dossier.

use std::{
    collections::BTreeMap,
    io::{Cursor, Read as _},
};

use refrain_base::limits::MAX_DOSSIER_ENTRIES;
use refrain_domain::escaped;
use refrain_proof::{
    VerifierKeys,
    document::{self, VerifiedDocument},
};
use zip::ZipArchive;

use crate::receipt::{self, VerifiedReceipt};

/// The signed page of a dossier. It links to each of the dossier's receipts.
pub const DOSSIER_PAGE: &str = "dossier.html";
pub const DOSSIER_HISTORY: &str = "history.csv";
pub const DOSSIER_KEYS: &str = "keys.txt";

const RECEIPT_PREFIX: &str = "receipts/receipt-";

/// Maximum number of members of an archive, with room for the metadata files that macOS adds.
const MEMBERS_MAX: usize = 4 * MAX_DOSSIER_ENTRIES;

/// Returns the name of an event's receipt in a dossier.
pub fn receipt_name(revision: u64) -> String {
    format!("{RECEIPT_PREFIX}{revision}.json")
}

#[derive(Debug)]
pub enum VerifiedFile {
    Receipt(Box<VerifiedReceipt>),
    /// A document, and the rest of its dossier if the file is an archive.
    Document(Box<VerifiedDocument>, Option<Attachments>),
}

/// The files that accompany the signed page of a dossier.
#[derive(Debug, PartialEq, Eq)]
pub struct Attachments {
    /// Number of receipts, all of which are verified.
    pub receipts: usize,
    /// The names of the files that no signature covers.
    pub unsigned: Vec<&'static str>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileInvalid {
    /// The file does not claim to be signed by a node.
    #[error(
        "not a supported file: {0}; expected a receipt (.json), a confirmation (.html) or a \
         dossier (.zip), exactly as it was downloaded"
    )]
    Unsupported(&'static str),
    #[error("the archive is too large; unpack it, and verify dossier.html and each receipt")]
    TooLarge,
    /// The file was modified, or its key is not trusted.
    #[error("{0}")]
    NotGenuine(String),
}

fn not_genuine(reason: impl std::fmt::Display) -> FileInvalid {
    FileInvalid::NotGenuine(reason.to_string())
}

/// Verifies `file` offline, using only the trusted `keys`. An archive may expand to
/// `max_unpacked_bytes` in total.
pub fn verify(
    file: &[u8],
    keys: &VerifierKeys,
    max_unpacked_bytes: u64,
) -> Result<VerifiedFile, FileInvalid> {
    const MEMBER_PREFIX: &[u8] = b"refrain:";
    let text = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
    let mut windows = file.windows(MEMBER_PREFIX.len());
    if file.starts_with(b"PK") {
        verify_dossier(unpack(file, max_unpacked_bytes)?, keys)
    } else if text.trim_ascii_start().starts_with(b"{") && windows.any(|at| at == MEMBER_PREFIX) {
        let verified = receipt::verify_json(file, keys).map_err(not_genuine)?;
        Ok(VerifiedFile::Receipt(verified.into()))
    } else if document::has_signature(file) {
        let verified = document::verify(file, keys).map_err(not_genuine)?;
        Ok(VerifiedFile::Document(verified.into(), None))
    } else {
        Err(FileInvalid::Unsupported("it has no signature"))
    }
}

/// Returns the files of a dossier by their names relative to the signed page. The page is in a
/// directory if the archive was unpacked and packed again.
fn unpack(file: &[u8], mut remaining: u64) -> Result<BTreeMap<String, Vec<u8>>, FileInvalid> {
    let damaged = |_| FileInvalid::Unsupported("the archive is damaged");
    let mut zip = ZipArchive::new(Cursor::new(file)).map_err(damaged)?;
    let names = zip.file_names().map(|name| name.map(String::from));
    let names: Vec<String> = names.collect::<Result<_, _>>().map_err(damaged)?;
    let mut directories = names.iter().filter_map(|name| name.strip_suffix(DOSSIER_PAGE));
    let directory = directories.find(|path| path.is_empty() || path.ends_with('/'));
    let directory = directory.ok_or(FileInvalid::Unsupported("the archive has no dossier.html"))?;
    if names.len() > MEMBERS_MAX {
        return Err(FileInvalid::TooLarge);
    }
    if zip.has_duplicate_names() {
        return Err(not_genuine("the archive has several files of one name"));
    }
    let mut files = BTreeMap::new();
    for (index, name) in names.iter().enumerate() {
        let file_name = name.rsplit('/').next().unwrap_or_default();
        let is_metadata = name.starts_with("__MACOSX/") && file_name.starts_with("._");
        if is_metadata || matches!(file_name, "" | ".DS_Store") {
            continue;
        }
        let relative = name.strip_prefix(directory).ok_or_else(|| added(name))?;
        let (member, mut bytes) = (zip.by_index(index).map_err(damaged)?, Vec::new());
        let read = member.take(remaining + 1).read_to_end(&mut bytes);
        let size = read.map_err(|error| damaged(error.into()))?;
        remaining = remaining.checked_sub(size as u64).ok_or(FileInvalid::TooLarge)?;
        files.insert(relative.to_owned(), bytes);
    }
    Ok(files)
}

fn added(name: &str) -> FileInvalid {
    not_genuine(format_args!("{} is not part of the signed dossier", escaped(name)))
}

/// Verifies the page and exactly the receipts that it links to. Otherwise, a genuine receipt of
/// another person could be passed off as part of the dossier.
fn verify_dossier(
    mut files: BTreeMap<String, Vec<u8>>,
    keys: &VerifierKeys,
) -> Result<VerifiedFile, FileInvalid> {
    let page = files.remove(DOSSIER_PAGE).unwrap_or_default();
    let verified = document::verify(&page, keys)
        .map_err(|error| not_genuine(format_args!("{DOSSIER_PAGE}: {error}")))?;
    // Text on the page cannot imitate a link, because its quotation marks are escaped.
    let (page, link) = (String::from_utf8_lossy(&page), format!("href=\"{RECEIPT_PREFIX}"));
    let mut receipts = 0;
    for rest in page.split(&link).skip(1) {
        let name = [RECEIPT_PREFIX, rest.split('"').next().unwrap_or_default()].concat();
        let failed = |reason: String| not_genuine(format_args!("{name}: {reason}"));
        let file = files.remove(&name);
        let file = file.ok_or_else(|| failed("the file is missing".to_owned()))?;
        let receipt =
            receipt::verify_json(&file, keys).map_err(|error| failed(error.to_string()))?;
        if receipt_name(receipt.event.revision) != name
            || receipt.checkpoint.origin != verified.checkpoint.origin
        {
            return Err(failed("the receipt is for another event".to_owned()));
        }
        receipts += 1;
    }
    let mut unsigned = vec![DOSSIER_HISTORY, DOSSIER_KEYS];
    unsigned.retain(|name| files.remove(*name).is_some());
    if let Some(name) = files.keys().next() {
        return Err(added(name));
    }
    let attachments = Attachments { receipts, unsigned };
    Ok(VerifiedFile::Document(verified.into(), Some(attachments)))
}
