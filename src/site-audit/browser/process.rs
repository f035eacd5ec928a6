//! Finds, starts and stops the browser.

use std::{
    env, fs,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use super::connection::Connection;

const PROGRAMS: [&str; 7] = [
    "google-chrome",
    "google-chrome-stable",
    "chromium",
    "chromium-browser",
    "chrome",
    "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
    "/Applications/Chromium.app/Contents/MacOS/Chromium",
];

/// The browser speaks the DevTools protocol on descriptors 3 and 4, which only a shell can set up
/// without `unsafe`. Unlike a port, the pipe is closed to other users, and the browser exits when
/// it breaks.
const LAUNCHER: &str = r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >&2"#;

const FLAGS: [&str; 17] = [
    "--headless",
    "--remote-debugging-pipe",
    "--window-size=1280,900",
    "--no-first-run",
    "--no-default-browser-check",
    "--password-store=basic",
    "--use-mock-keychain",
    "--mute-audio",
    // Some consent tools and trackers hide from automated browsers.
    "--disable-blink-features=AutomationControlled",
    // The browser must contact no servers of its own, and load no page speculatively.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-component-extensions-with-background-pages",
    "--disable-extensions",
    "--disable-sync",
    "--disable-breakpad",
    "--disable-features=Prerender2,Translate,OptimizationHints,AutofillServerCommunication,\
     HttpsUpgrades,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,InitialWebUI,\
     WebUIReloadButton,PreloadTopChromeWebUI",
    "--disable-back-forward-cache",
];

/// Returns the path of the named program, or of any Chrome or Chromium.
pub fn find(named: Option<&Path>) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| {
        fs::metadata(path)
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    let directories: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let locate = |name: &Path| {
        if name.components().count() > 1 {
            return Some(name.to_owned()).filter(is_executable);
        }
        let mut candidates = directories.iter().map(|directory| directory.join(name));
        candidates.find(is_executable)
    };
    match named {
        Some(name) => locate(name),
        None => PROGRAMS.iter().find_map(|name| locate(Path::new(name))),
    }
}

/// A browser with a temporary profile. Dropping it kills its processes and deletes the profile.
pub struct Process {
    child: Child,
    directory: TempDir,
}

impl Process {
    /// Starts a browser that does not inherit the variables in `secrets`.
    pub fn start(
        program: &Path,
        arguments: &[String],
        secrets: &[String],
    ) -> anyhow::Result<(Self, Connection)> {
        let directory = tempfile::Builder::new()
            .prefix("refrain-audit-")
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a temporary profile")?;
        let profile = directory.path().join("profile");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", LAUNCHER]).arg(program).args(FLAGS).args(arguments);
        command.arg(format!("--user-data-dir={}", profile.display())).arg("about:blank");
        for name in secrets {
            command.env_remove(name);
        }
        let child = command
            .env("TMPDIR", directory.path())
            .env("BREAKPAD_DUMP_LOCATION", directory.path())
            .env_remove("REFRAIN_TOKEN")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(directory.path().join("log"))?)
            .process_group(0)
            .spawn()
            .context("cannot run /bin/sh")?;
        let mut process = Self { child, directory };
        let pipes = process.child.stdin.take().zip(process.child.stdout.take());
        let (input, output) = pipes.context("the browser has no pipes")?;
        Ok((process, Connection::new(input.into(), output.into())?))
    }

    /// Returns the last lines that the browser has printed.
    pub fn last_output(&self) -> String {
        let log = fs::read(self.directory.path().join("log")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().filter(|line| !line.contains("dbus")).collect();
        let fatal = lines.iter().position(|line| line.contains("FATAL"));
        let start = fatal.unwrap_or(lines.len().saturating_sub(3));
        lines[start..].join(" ").chars().take(600).collect()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the browser has already exited.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
        // The browser's other processes may write to the profile for another moment.
        for _ in 0..20 {
            thread::sleep(Duration::from_millis(50));
            if fs::remove_dir_all(self.directory.path()).is_ok() {
                break;
            }
        }
    }
}
