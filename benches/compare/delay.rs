//! A TCP proxy that adds the latency of a long distance.
//!
//! It uses threads, because Tokio rounds timers up to the next millisecond.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// Maximum number of reads in transit in one direction.
const MAX_IN_TRANSIT: usize = 1_024;

/// Returns an address that reaches a loopback port with the given round-trip time.
pub fn proxy(port: u16, round_trip: Duration) -> io::Result<String> {
    if round_trip.is_zero() {
        return Ok(format!("127.0.0.1:{port}"));
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            // After an error, the node sees a closed connection.
            thread::spawn(move || connect(client, port, round_trip));
        }
    });
    Ok(address)
}

fn connect(client: TcpStream, port: u16, round_trip: Duration) -> io::Result<()> {
    // The TCP handshake.
    thread::sleep(round_trip);
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    let (from, to) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || forward(from, to, round_trip / 2));
    forward(client, server, round_trip / 2)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, in_transit) = mpsc::sync_channel::<(Instant, Vec<u8>)>(MAX_IN_TRANSIT);
    thread::spawn(move || {
        let written = in_transit.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        written.and(to.shutdown(Shutdown::Both))
    });
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = from.read(&mut buffer)?;
        let due = Instant::now() + delay;
        if length == 0 || sender.send((due, buffer[..length].to_vec())).is_err() {
            return Ok(());
        }
    }
}
