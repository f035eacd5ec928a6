//! The resume file (`FILE.refrain-import`), which records the progress of an import. It is stored
//! next to the input file.

use std::{
    fs::{File, OpenOptions},
    io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
};

use refrain_base::atomic_file;
use refrain_client::ImportStep;
use refrain_lists::{RejectedRow, Tally};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::rows::rejected_rows;

/// Number of leading bytes that are hashed for a file's fingerprint.
const HEAD_BYTES: u64 = 64 << 10;

/// First line of the resume file. An import is resumed only if every field except `import_id`,
/// `phone_country` and `sha256` matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeHeader {
    pub import_id: String,
    pub namespace: String,
    pub purposes: Vec<String>,
    /// Flags that affect parsing, such as `--column`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
    /// The namespace's phone country when the import started, or an empty string if it had none.
    /// `None` if the country was not read, which includes files written by earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phone_country: Option<String>,
    pub size: u64,
    /// Hex-encoded SHA-256 of the first 64 KiB of the input file.
    pub head_sha256: String,
    /// Hex-encoded SHA-256 of the whole input file. `None` in files written by earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
}

/// Line appended to the resume file after an import step (one batch of rows) has been committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// Index of the first row after this step.
    pub next_row: u64,
    /// Hex-encoded SHA-256 of the input file up to the end of this step's last row.
    pub sha256: String,
    /// Number of rows that produced an event.
    pub changed: u64,
    /// Number of rows that produced no event.
    pub unchanged: u64,
    /// Line number, reason and message of each row that the cluster rejected. Rows rejected by the
    /// local parser are not stored, because a resumed import parses the file again.
    pub refused: Vec<(u64, String, String)>,
    /// The results of this step and of all earlier ones.
    #[serde(default)]
    pub tally: Tally,
}

pub struct ResumeFile {
    path: PathBuf,
    file: File,
    pub header: ResumeHeader,
}

/// Result of looking for a resume file from an earlier run.
pub enum PreviousRun {
    /// There is nothing to resume. Either no resume file exists, or the file is from a different
    /// import and records no progress.
    None,
    /// The resume file matches this import. Contains the open file, the import ID and the completed
    /// steps.
    Same(Box<ResumeFile>, String, Vec<StepRecord>),
    /// The resume file is for a different input or different flags, or cannot be parsed.
    Other,
}

/// Returns the file's size and the hex-encoded SHA-256 of its first 64 KiB.
pub fn fingerprint(file: &mut File) -> io::Result<(u64, String)> {
    let size = file.metadata()?.len();
    let mut head = Vec::new();
    io::Read::by_ref(file).take(HEAD_BYTES).read_to_end(&mut head)?;
    file.seek(SeekFrom::Start(0))?;
    Ok((size, hex::encode(Sha256::digest(&head))))
}

/// Returns the hex-encoded SHA-256 of the rest of the file.
pub fn hash(file: &mut File) -> io::Result<String> {
    let (mut hasher, mut buffer) = (Sha256::new(), vec![0; 64 << 10]);
    while let count @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..count]);
    }
    Ok(hex::encode(hasher.finalize()))
}

/// Returns the path of the resume file for `file`, such as `list.csv.refrain-import`.
pub fn path_for(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".refrain-import");
    PathBuf::from(name)
}

impl ResumeFile {
    /// Opens the resume file at `path` and compares its header with `expected`.
    pub fn find(path: &Path, expected: &ResumeHeader) -> io::Result<PreviousRun> {
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(PreviousRun::None),
            Err(error) => return Err(error),
        };
        let mut lines = BufReader::new(file);
        let mut valid_len = 0;
        let mut header: Option<ResumeHeader> = None;
        let mut records = Vec::new();
        let mut malformed = false;
        loop {
            let mut line = String::new();
            // Ignore a last line that was truncated by a crash. This is safe because the cluster
            // also tracks the import's position.
            if lines.read_line(&mut line).unwrap_or_default() == 0 || !line.ends_with('\n') {
                break;
            }
            if header.is_none() {
                header = serde_json::from_str(&line).ok();
                if header.is_none() {
                    break;
                }
            } else if let Ok(record) = serde_json::from_str(&line) {
                records.push(record);
            } else {
                malformed = true;
                break;
            }
            valid_len += line.len() as u64;
        }
        let Some(header) = header else {
            return Ok(PreviousRun::Other);
        };
        let same = ResumeHeader {
            import_id: header.import_id.clone(),
            phone_country: header.phone_country.clone(),
            sha256: header.sha256.clone(),
            ..expected.clone()
        };
        if header == same {
            let mut file = lines.into_inner();
            file.set_len(valid_len)?;
            file.seek(SeekFrom::End(0))?;
            let path = path.to_owned();
            let import_id = header.import_id.clone();
            let resume_file = Box::new(Self { path, file, header });
            return Ok(PreviousRun::Same(resume_file, import_id, records));
        }
        Ok(if records.is_empty() && !malformed { PreviousRun::None } else { PreviousRun::Other })
    }

    pub fn create(path: &Path, header: &ResumeHeader) -> io::Result<Self> {
        atomic_file::overwrite(path, serde_json::to_string(header)? + "\n")?;
        Ok(Self {
            path: path.to_owned(),
            file: OpenOptions::new().append(true).open(path)?,
            header: header.clone(),
        })
    }

    /// Appends `value` as a line of JSON. A resume file consists of a header line followed by one
    /// line per committed batch of rows.
    pub fn write(&mut self, value: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');
        self.file.write_all(&line)
    }

    pub fn remove(self) -> io::Result<()> {
        drop(self.file);
        std::fs::remove_file(self.path)
    }
}

impl StepRecord {
    pub fn new(step: &ImportStep, sha256: Option<[u8; 32]>, tally: Tally) -> Self {
        Self {
            next_row: step.next_row,
            sha256: sha256.map_or_default(hex::encode),
            changed: step.changed,
            unchanged: step.unchanged,
            refused: rejected_rows(step).map(|row| (row.line, row.reason, row.message)).collect(),
            tally,
        }
    }

    /// Returns the rejected rows, converted for use in the report.
    pub fn rejected_rows(&self) -> impl Iterator<Item = RejectedRow> + '_ {
        self.refused.iter().map(|(line, reason, message)| RejectedRow {
            line: *line,
            reason: reason.clone(),
            message: message.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(size: u64) -> ResumeHeader {
        ResumeHeader {
            import_id: "an id".to_owned(),
            namespace: String::new(),
            purposes: vec!["sale".to_owned()],
            columns: Vec::new(),
            phone_country: None,
            size,
            head_sha256: "00".to_owned(),
            sha256: None,
        }
    }

    fn record(next_row: u64) -> StepRecord {
        StepRecord {
            next_row,
            sha256: "11".to_owned(),
            changed: 3,
            unchanged: 1,
            refused: vec![(7, "PURPOSE_UNKNOWN".to_owned(), "no such purpose".to_owned())],
            tally: Tally::default(),
        }
    }

    #[test]
    fn resume_file_discards_torn_last_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv.refrain-import");
        assert!(matches!(ResumeFile::find(&path, &header(1)).unwrap(), PreviousRun::None));
        let mut resume_file = ResumeFile::create(&path, &header(1)).unwrap();
        resume_file.write(&record(10)).unwrap();
        resume_file.write(&record(20)).unwrap();
        resume_file.file.write_all(b"{\"next_row\":30,").unwrap();

        let expected = ResumeHeader { import_id: String::new(), ..header(1) };
        let PreviousRun::Same(mut reopened, found, records) =
            ResumeFile::find(&path, &expected).unwrap()
        else {
            panic!("not found");
        };
        assert_eq!((found, records), (header(1).import_id, vec![record(10), record(20)]));
        reopened.write(&record(30)).unwrap();
        let PreviousRun::Same(last, _, records) = ResumeFile::find(&path, &expected).unwrap()
        else {
            panic!("not found");
        };
        assert_eq!(records.len(), 3);
        assert_eq!(records[0].rejected_rows().next().unwrap().line, 7);
        last.remove().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn resume_file_of_other_import_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv.refrain-import");
        let mut resume_file = ResumeFile::create(&path, &header(1)).unwrap();
        // A resume file from a different import is ignored if it records no committed batches,
        // because there is no progress to lose.
        let other = ResumeFile::find(&path, &header(2)).unwrap();
        assert!(matches!(other, PreviousRun::None));
        resume_file.write(&record(10)).unwrap();
        let other = ResumeFile::find(&path, &header(2)).unwrap();
        assert!(matches!(other, PreviousRun::Other));
        let opened = serde_json::to_string(&header(1)).unwrap();
        std::fs::write(&path, format!("{opened}\nno mark\n")).unwrap();
        let other = ResumeFile::find(&path, &header(2)).unwrap();
        assert!(matches!(other, PreviousRun::Other));
        for malformed in ["", "no json\n", "\u{0}\u{0}"] {
            std::fs::write(&path, malformed).unwrap();
            let other = ResumeFile::find(&path, &header(1)).unwrap();
            assert!(matches!(other, PreviousRun::Other), "{malformed:?}");
        }
    }

    #[test]
    fn fingerprint_depends_on_size_and_prefix() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv");
        let fingerprint_of = |text: &str| {
            std::fs::write(&path, text).unwrap();
            fingerprint(&mut File::open(&path).unwrap()).unwrap()
        };
        assert_eq!(fingerprint_of("abc"), fingerprint_of("abc"));
        assert_ne!(fingerprint_of("abc"), fingerprint_of("abd"));
        assert_ne!(fingerprint_of("abc"), fingerprint_of("abcd"));
    }
}
