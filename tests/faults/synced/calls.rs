//! Parses strace output into an ordered list of socket I/O and fsync calls.

use std::collections::HashMap;

/// A traced system call. Its index in the list serves as its timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Syscall {
    /// A completed read.
    Received { descriptor: u32, bytes: Vec<u8> },
    /// The start of a write, with the bytes that it eventually sent.
    Sends { descriptor: u32, bytes: Vec<u8> },
    /// A descriptor was closed, so its number may be reused.
    Closed { descriptor: u32 },
    /// The start of an fsync.
    Syncs,
    /// A successful fsync, with the index at which it began.
    Synced { began: usize },
    /// Placeholder for the start of any other call.
    Nothing,
}

/// Parses a trace of all threads of a process.
pub fn read(trace: &str) -> Vec<Syscall> {
    let mut calls = Vec::new();
    // The unfinished call of each thread: its start index and its text so far.
    let mut open: HashMap<&str, (usize, String)> = HashMap::new();
    for line in trace.lines() {
        let Some((thread, text)) = line.split_once(char::is_whitespace) else {
            continue;
        };
        let text = text.trim_start();
        if let Some(start) = text.strip_suffix("<unfinished ...>") {
            open.insert(thread, (calls.len(), start.to_owned()));
            calls.push(begins(start));
        } else if let Some(rest) = text.strip_prefix("<... ") {
            let Some((began, start)) = open.remove(thread) else {
                // The call began before tracing started.
                continue;
            };
            let rest = rest.split_once("resumed>").map_or("", |(_, rest)| rest);
            end(&mut calls, began, &(start + rest));
        } else if text.contains('(') {
            let began = calls.len();
            calls.push(begins(text));
            end(&mut calls, began, text);
        }
    }
    calls
}

fn begins(text: &str) -> Syscall {
    match name(text) {
        "fsync" | "fdatasync" => Syscall::Syncs,
        _ => Syscall::Nothing,
    }
}

fn name(text: &str) -> &str {
    text.split_once('(').map_or(text, |(name, _)| name)
}

/// Records a completed system call. Writes are ordered by their start time, whereas reads and
/// fsyncs are ordered by their completion time.
fn end(calls: &mut Vec<Syscall>, began: usize, text: &str) {
    let Some((arguments, result)) = text.rsplit_once(" = ") else {
        return;
    };
    let result = result.split_whitespace().next().unwrap_or("");
    let Ok(result) = result.parse::<i64>() else {
        return;
    };
    let descriptor = arguments.split_once('(').map_or("", |(_, rest)| rest);
    let descriptor = descriptor.split([',', ')']).next().unwrap_or("");
    let (Ok(descriptor), Ok(length)) = (descriptor.trim().parse(), usize::try_from(result)) else {
        return;
    };
    let bytes = || {
        let mut bytes = literals(arguments);
        bytes.truncate(length);
        bytes
    };
    match name(text) {
        "recvfrom" | "recvmsg" | "read" | "readv" => {
            calls.push(Syscall::Received { descriptor, bytes: bytes() });
        }
        "sendto" | "sendmsg" | "write" | "writev" => {
            calls[began] = Syscall::Sends { descriptor, bytes: bytes() };
        }
        "close" => calls.push(Syscall::Closed { descriptor }),
        "fsync" | "fdatasync" => calls.push(Syscall::Synced { began }),
        _ => {}
    }
}

/// Decodes and concatenates a call's string arguments, which strace prints as `"\x2a\x00..."`.
fn literals(arguments: &str) -> Vec<u8> {
    let texts = arguments.split('"').skip(1).step_by(2);
    let digits = texts.flat_map(|text| text.split("\\x").skip(1));
    digits.map(|digits| u8::from_str_radix(digits, 16).unwrap()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaved_calls_keep_their_order() {
        let trace = r#"7 recvfrom(9, "\x01\x02", 64, 0, NULL, NULL) = 2
8 fdatasync(4 <unfinished ...>
7 writev(9, [{iov_base="\x03", iov_len=1}, {iov_base="\x04\x05", iov_len=2}], 2 <unfinished ...>
8 <... fdatasync resumed>) = 0
7 <... writev resumed>) = 2
8 fdatasync(4) = -1 EIO (Input/output error)
7 close(9) = 0"#;
        let (one, two) = (vec![1, 2], vec![3, 4]);
        let (nine, bytes) = (9, one);
        assert_eq!(
            read(trace),
            [
                Syscall::Nothing,
                Syscall::Received { descriptor: nine, bytes },
                Syscall::Syncs,
                Syscall::Sends { descriptor: nine, bytes: two },
                Syscall::Synced { began: 2 },
                Syscall::Syncs,
                Syscall::Nothing,
                Syscall::Closed { descriptor: nine },
            ]
        );
    }
}
