//! Postfix with its own configuration directory, relaying to an SMTP sink on loopback.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, Sender},
};

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use test_support::{TEST_TIMEOUT, eventually, expect, free_port, script::shell_blocks, skip};

const MASTER: &str = "/usr/lib/postfix/sbin/master";

const SERVICES: &str = "pickup unix n - n 60 1 pickup
local unix - n n - - local
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
scache unix - - n - 1 scache
anvil unix - - n - 1 anvil
postlog unix-dgram n - n - 1 postlogd
";

pub struct MailServer {
    port: u16,
    master: Child,
    /// The recipients of each mail that reaches the sink.
    delivered: Receiver<Vec<String>>,
    dir: TempDir,
}

impl Drop for MailServer {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.master), Signal::TERM);
        let _ = self.master.wait();
    }
}

impl MailServer {
    /// Starts Postfix, or returns `None` with a notice if it cannot run.
    pub async fn start(policy_port: u16) -> Option<Self> {
        let check = format!("check_policy_service inet:127.0.0.1:{policy_port}");
        Self::start_with(&format!("postconf 'smtpd_recipient_restrictions = {check}'")).await
    }

    /// Like `start`, but runs the shell commands in `setup` and then those in the guide.
    pub async fn start_from_guide(policy_port: u16, setup: &str) -> Option<Self> {
        let mut blocks = shell_blocks("guides/postfix.md");
        blocks.retain(|block| block.contains("postconf"));
        let commands = blocks.concat().replace("sudo postfix reload", "");
        let commands = commands.replace("sudo ", "");
        let commands = commands.replace(":7410", ":<policy>");
        let commands = commands.replace(":10025", &format!(":{}", free_port()));
        let commands = commands.replace("<policy>", &policy_port.to_string());
        Self::start_with(&format!("{setup}\n{commands}")).await
    }

    async fn start_with(script: &str) -> Option<Self> {
        if !Path::new(MASTER).exists() || !geteuid().is_root() {
            skip("postfix", "needs root and Debian's postfix package");
            return None;
        }
        let sink = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, sink_port) = (free_port(), sink.local_addr().unwrap().port());
        let (sender, delivered) = mpsc::channel();
        std::thread::spawn(move || {
            sink.incoming().for_each(|one| receive(&one.unwrap(), &sender));
        });

        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o755)).unwrap();
        let (root, config) = (dir.path().display(), dir.path().join("config"));
        fs::create_dir(&config).unwrap();
        fs::create_dir(dir.path().join("queue")).unwrap();
        let main = format!(
            "compatibility_level = 3.6
queue_directory = {root}/queue
data_directory = {root}/data
maillog_file_prefixes = {root}
maillog_file = {root}/log
myhostname = mail.shop.example
mydestination =
alias_maps =
inet_protocols = ipv4
mynetworks = 127.0.0.0/8
relayhost = [127.0.0.1]:{sink_port}
smtp_dns_support_level = disabled
smtp_connection_cache_on_demand = no
smtpd_peername_lookup = no
smtpd_policy_service_try_limit = 2
smtpd_policy_service_retry_delay = 1s
"
        );
        fs::write(config.join("main.cf"), main).unwrap();
        let services = format!("127.0.0.1:{port} inet n - n - - smtpd\n{SERVICES}");
        fs::write(config.join("master.cf"), services).unwrap();
        // Postfix waits until a configuration file is a few seconds old. The check creates the
        // queue directories.
        shell(
            &config,
            &format!("{script}\ntouch -d '1 minute ago' $MAIL_CONFIG/*.cf\npostfix check"),
        );
        let mut master = Command::new(MASTER);
        let master = master.arg("-c").arg(&config).stdin(Stdio::null()).spawn();
        let server = Self { port, master: master.unwrap(), delivered, dir };
        eventually("Postfix listens", || async { TcpStream::connect(("127.0.0.1", port)).ok() })
            .await;
        Some(server)
    }

    /// Submits a mail with the `sendmail` command.
    pub fn sendmail(&self, from: &str, recipients: &str) {
        let command = format!("echo Hello | sendmail -f '{from}' {recipients}");
        shell(&self.dir.path().join("config"), &command);
    }

    /// Asserts that the next recipients to reach the sink are `expected`, in any order.
    #[track_caller]
    pub fn expect_delivered(&self, expected: &[&str]) {
        let (mut expected, mut delivered) = (expected.to_vec(), Vec::<String>::new());
        while delivered.len() < expected.len() {
            delivered.extend(self.delivered.recv_timeout(TEST_TIMEOUT).unwrap());
        }
        expected.sort_unstable();
        delivered.sort_unstable();
        assert_eq!(delivered, expected);
    }

    /// Like `submit`, but asserts that exactly the accepted recipients reach the sink.
    pub fn send(&self, from: &str, recipients: &[&str]) -> Vec<u16> {
        let codes = self.submit(from, recipients);
        let replies = recipients.iter().zip(&codes);
        let accepted = replies.filter_map(|(to, code)| (*code == 250).then_some(*to));
        self.expect_delivered(&accepted.collect::<Vec<_>>());
        codes
    }

    /// Submits a mail over SMTP and returns the reply code for each recipient.
    pub fn submit(&self, from: &str, recipients: &[&str]) -> Vec<u16> {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        socket.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let mut replies = BufReader::new(&socket).lines();
        replies.next().unwrap().unwrap();
        let mut command = |line: &str| -> u16 {
            (&socket).write_all(format!("{line}\r\n").as_bytes()).unwrap();
            replies.next().unwrap().unwrap()[..3].parse().unwrap()
        };
        assert_eq!(command("HELO app.shop.example"), 250);
        assert_eq!(command(&format!("MAIL FROM:<{from}>")), 250);
        let codes = recipients.iter().map(|to| command(&format!("RCPT TO:<{to}>")));
        let codes: Vec<u16> = codes.collect();
        if codes.contains(&250) {
            assert_eq!(command("DATA"), 354);
            assert_eq!(command("Subject: test\r\n\r\nHello\r\n."), 250);
        }
        codes
    }
}

/// Runs a Bash script whose Postfix commands use the configuration directory `config`.
fn shell(config: &Path, script: &str) {
    let mut bash = Command::new("bash");
    bash.args(["-ec", script]).env("MAIL_CONFIG", config);
    expect(&bash.env("PATH", "/usr/sbin:/usr/bin:/bin").output().unwrap(), 0);
}

/// Serves one SMTP session of the sink.
fn receive(mut socket: &TcpStream, delivered: &Sender<Vec<String>>) {
    let (mut recipients, mut in_data) = (Vec::new(), false);
    socket.write_all(b"220 sink\r\n").unwrap();
    for line in BufReader::new(socket).lines().map_while(Result::ok) {
        let reply: &[u8] = match (in_data, line.as_str()) {
            (true, ".") => {
                in_data = false;
                delivered.send(std::mem::take(&mut recipients)).unwrap();
                b"250 ok\r\n"
            }
            (true, _) => continue,
            (false, "DATA") => {
                in_data = true;
                b"354 continue\r\n"
            }
            (false, "QUIT") => return,
            (false, _) => {
                let address = line.strip_prefix("RCPT TO:<");
                recipients.extend(address.map(|to| to.trim_end_matches('>').to_owned()));
                b"250 ok\r\n"
            }
        };
        socket.write_all(reply).unwrap();
    }
}
