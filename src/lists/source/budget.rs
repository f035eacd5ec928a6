//! The limits on the work for one file, which all of its parts and nested archives share.

use std::{
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use refrain_base::limits::{MAX_LIST_EXPANSION, MAX_UNPACKED_LIST_BYTES};

/// Number of converted bytes that are exempt from [`MAX_LIST_EXPANSION`].
const EXEMPT_BYTES: u64 = 32 << 20;

/// A flag with which another thread stops the reading of a list.
#[derive(Clone, Default)]
pub struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    pub fn cancel(&self) {
        self.0.store(true, Relaxed);
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        if self.0.load(Relaxed) {
            return Err(io::Error::other("reading was canceled"));
        }
        Ok(())
    }
}

/// The byte limit of one file. Clones share the amounts spent.
#[derive(Clone, Default)]
pub struct Budget {
    /// The limit if intermediate data is kept in memory instead of temporary files.
    pub memory_limit: Option<usize>,
    pub cancellation: Cancellation,
    spent: Arc<Spent>,
}

#[derive(Default)]
struct Spent {
    /// Number of bytes that decompression produced.
    unpacked: AtomicU64,
    /// Number of bytes of JSON and worksheets that were read for conversion.
    unconverted: AtomicU64,
    /// Number of bytes that conversion produced.
    converted: AtomicU64,
}

fn add(counter: &AtomicU64, bytes: u64) -> u64 {
    counter.fetch_add(bytes, Relaxed) + bytes
}

impl Budget {
    pub fn in_memory(limit: usize) -> Self {
        Self { memory_limit: Some(limit), ..Self::default() }
    }

    /// Fails if `bytes` exceeds the limit or reading was canceled.
    pub fn check(&self, bytes: u64) -> io::Result<()> {
        self.cancellation.check()?;
        let excess = match self.memory_limit {
            Some(limit) if bytes > limit as u64 => {
                format!("{} MiB; use the `refrain` CLI", limit >> 20)
            }
            None if bytes > MAX_UNPACKED_LIST_BYTES => {
                format!("{} GiB; split the list", MAX_UNPACKED_LIST_BYTES >> 30)
            }
            _ => return Ok(()),
        };
        let message = format!("the file is too large: it expands to more than {excess}");
        Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
    }

    /// Records input to a conversion, which allows a proportional amount of output.
    pub fn add_unconverted(&self, bytes: u64) {
        add(&self.spent.unconverted, bytes);
    }

    /// Charges the output of a conversion.
    pub fn charge_converted(&self, bytes: u64) -> io::Result<()> {
        let total = add(&self.spent.converted, bytes);
        self.check(total)?;
        if total > EXEMPT_BYTES + MAX_LIST_EXPANSION * self.spent.unconverted.load(Relaxed) {
            return Err(io::Error::other(format!(
                "the rows expand to more than {MAX_LIST_EXPANSION} times the size of the data; \
                 export only the fields that identify people and state their choices"
            )));
        }
        Ok(())
    }

    /// Returns the account for one compressed part.
    pub fn part(&self) -> PartBudget {
        PartBudget { budget: self.clone(), charged: Arc::default() }
    }
}

/// The account of one compressed part, whose bytes count once even if it is read repeatedly.
#[derive(Clone)]
pub struct PartBudget {
    budget: Budget,
    charged: Arc<AtomicU64>,
}

impl PartBudget {
    /// Charges the output of `decoder`, which must be at the start of the part.
    pub fn meter<R: Read>(&self, decoder: R) -> Unpacked<R> {
        Unpacked { decoder, part: self.clone(), position: 0 }
    }
}

/// A reader that fails once the file's parts have produced more than the limit.
pub struct Unpacked<R> {
    decoder: R,
    part: PartBudget,
    position: u64,
}

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.decoder.read(buffer)?;
        self.position += count as u64;
        let PartBudget { budget, charged } = &self.part;
        let before = charged.fetch_max(self.position, Relaxed);
        let new = self.position.saturating_sub(before);
        budget.check(add(&budget.spent.unpacked, new))?;
        Ok(count)
    }
}
