//! The file beside a CSV file that remembers how far its import came.

use std::{
    fs::{File, OpenOptions},
    io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
};

use refrain::client::ImportStep;
use refrain_table::Refused;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::rows::refused_of;

/// How much of a file goes into its fingerprint.
const HEAD_BYTES: u64 = 64 << 10;

/// The sidecar's first line. An import is only continued if all of this but the id is the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    pub import_id: String,
    pub namespace: String,
    pub purposes: Vec<String>,
    /// How its columns were read, if flags told.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
    pub size: u64,
    /// The SHA-256 of its first 64 KiB, in hex.
    pub head_sha256: String,
}

/// A further line of the sidecar, written when the rows of a step are durable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The first row after this step.
    pub next_row: u64,
    /// The SHA-256 of the file up to the end of the row before that, in hex.
    pub sha256: String,
    /// Rows that made an event.
    pub changed: u64,
    /// Rows that made none.
    pub unchanged: u64,
    /// Rows that the cluster refused: line, reason, message. Rows refused by this program are found again.
    pub refused: Vec<(u64, String, String)>,
}

pub struct Sidecar {
    path: PathBuf,
    file: File,
}

/// What an earlier run left beside the file.
pub enum Earlier {
    /// Nothing, or the sidecar of an import of which no row was taken.
    None,
    /// The sidecar of this very import, with its id and its marks.
    Same(Sidecar, String, Vec<Mark>),
    /// The sidecar of another file, or of another command.
    Other,
}

/// The fingerprint of a file: its size, and the SHA-256 of its first 64 KiB.
pub fn fingerprint(file: &mut File) -> io::Result<(u64, String)> {
    let size = file.metadata()?.len();
    let mut head = Vec::new();
    io::Read::by_ref(file)
        .take(HEAD_BYTES)
        .read_to_end(&mut head)?;
    file.seek(SeekFrom::Start(0))?;
    Ok((size, hex::encode(Sha256::digest(&head))))
}

/// `FILE.csv.refrain-import`.
pub fn path_for(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".refrain-import");
    PathBuf::from(name)
}

impl Sidecar {
    /// Looks for the sidecar of the import that `wanted` describes; its `import_id` does not matter.
    pub fn find(path: &Path, wanted: &Opening) -> io::Result<Earlier> {
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Earlier::None),
            Err(error) => return Err(error),
        };
        let mut lines = BufReader::new(file);
        let mut good = 0;
        let mut opening: Option<Opening> = None;
        let mut marks = Vec::new();
        let mut strange = false;
        loop {
            let mut line = String::new();
            // A crash may have cut off the last line; the cluster knows what it said.
            if lines.read_line(&mut line).unwrap_or_default() == 0 || !line.ends_with('\n') {
                break;
            }
            if opening.is_none() {
                opening = serde_json::from_str(&line).ok();
                if opening.is_none() {
                    break;
                }
            } else if let Ok(mark) = serde_json::from_str(&line) {
                marks.push(mark);
            } else {
                strange = true;
                break;
            }
            good += line.len() as u64;
        }
        let Some(opening) = opening else {
            return Ok(Earlier::Other);
        };
        let same = Opening {
            import_id: opening.import_id.clone(),
            ..wanted.clone()
        };
        if opening == same {
            let mut file = lines.into_inner();
            file.set_len(good)?;
            file.seek(SeekFrom::End(0))?;
            let path = path.to_owned();
            return Ok(Earlier::Same(Self { path, file }, opening.import_id, marks));
        }
        Ok(if marks.is_empty() && !strange {
            Earlier::None
        } else {
            Earlier::Other
        })
    }

    pub fn create(path: &Path, opening: &Opening) -> io::Result<Self> {
        let (path, file) = (path.to_owned(), File::create(path)?);
        let mut sidecar = Self { path, file };
        sidecar.write(opening)?;
        Ok(sidecar)
    }

    /// Adds a line: the opening, then marks.
    pub fn write(&mut self, what: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(what)?;
        line.push(b'\n');
        self.file.write_all(&line)
    }

    pub fn remove(self) -> io::Result<()> {
        drop(self.file);
        std::fs::remove_file(self.path)
    }
}

impl Mark {
    pub fn new(step: &ImportStep, sha256: Option<[u8; 32]>) -> Self {
        Self {
            next_row: step.next_row,
            sha256: sha256.map(hex::encode).unwrap_or_default(),
            changed: step.changed,
            unchanged: step.unchanged,
            refused: refused_of(step)
                .map(|it| (it.line, it.reason, it.message))
                .collect(),
        }
    }

    /// The refusals, as the report takes them.
    pub fn refusals(&self) -> impl Iterator<Item = Refused> + '_ {
        self.refused.iter().map(|(line, reason, message)| Refused {
            line: *line,
            reason: reason.clone(),
            message: message.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opening(size: u64) -> Opening {
        Opening {
            import_id: "an id".to_owned(),
            namespace: String::new(),
            purposes: vec!["sale".to_owned()],
            columns: Vec::new(),
            size,
            head_sha256: "00".to_owned(),
        }
    }

    fn mark(next_row: u64) -> Mark {
        Mark {
            next_row,
            sha256: "11".to_owned(),
            changed: 3,
            unchanged: 1,
            refused: vec![(
                7,
                "PURPOSE_UNKNOWN".to_owned(),
                "no such purpose".to_owned(),
            )],
        }
    }

    #[test]
    fn marks_are_read_again_without_a_torn_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.csv.refrain-import");
        assert!(matches!(
            Sidecar::find(&path, &opening(1)).unwrap(),
            Earlier::None
        ));
        let mut sidecar = Sidecar::create(&path, &opening(1)).unwrap();
        sidecar.write(&mark(10)).unwrap();
        sidecar.write(&mark(20)).unwrap();
        sidecar.file.write_all(b"{\"next_row\":30,").unwrap();

        let wanted = Opening {
            import_id: String::new(),
            ..opening(1)
        };
        let Earlier::Same(mut again, found, marks) = Sidecar::find(&path, &wanted).unwrap() else {
            panic!("not found");
        };
        assert_eq!(
            (found, marks),
            (opening(1).import_id, vec![mark(10), mark(20)])
        );
        again.write(&mark(30)).unwrap();
        let Earlier::Same(last, _, marks) = Sidecar::find(&path, &wanted).unwrap() else {
            panic!("not found");
        };
        assert_eq!(marks.len(), 3);
        assert_eq!(marks[0].refusals().next().unwrap().line, 7);
        last.remove().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn sidecars_of_other_imports_are_recognised() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.csv.refrain-import");
        let mut sidecar = Sidecar::create(&path, &opening(1)).unwrap();
        // As long as nothing was taken, there is nothing to go on with, and nothing to mix up.
        let other = Sidecar::find(&path, &opening(2)).unwrap();
        assert!(matches!(other, Earlier::None));
        sidecar.write(&mark(10)).unwrap();
        let other = Sidecar::find(&path, &opening(2)).unwrap();
        assert!(matches!(other, Earlier::Other));
        let opened = serde_json::to_string(&opening(1)).unwrap();
        std::fs::write(&path, format!("{opened}\nno mark\n")).unwrap();
        let other = Sidecar::find(&path, &opening(2)).unwrap();
        assert!(matches!(other, Earlier::Other));
        for strange in ["", "no json\n", "\u{0}\u{0}"] {
            std::fs::write(&path, strange).unwrap();
            let other = Sidecar::find(&path, &opening(1)).unwrap();
            assert!(matches!(other, Earlier::Other), "{strange:?}");
        }
    }

    #[test]
    fn fingerprint_depends_on_size_and_beginning() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.csv");
        let of = |text: &str| {
            std::fs::write(&path, text).unwrap();
            fingerprint(&mut File::open(&path).unwrap()).unwrap()
        };
        assert_eq!(of("abc"), of("abc"));
        assert_ne!(of("abc"), of("abd"));
        assert_ne!(of("abc"), of("abcd"));
    }
}
