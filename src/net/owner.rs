//! Finds the user behind a loopback connection, with Linux's `sock_diag` interface.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use rustix::{
    net::{
        AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send,
        socket_with,
    },
    process::geteuid,
};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;

/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// The offsets of `idiag_state` and `idiag_uid` in a response. `idiag_inode` follows the latter.
const STATE_OFFSET: usize = 17;
const UID_OFFSET: usize = 80;

/// Returns whether the socket at `remote` belongs to root or to this process's user.
pub fn is_trusted(remote: SocketAddr, local: SocketAddr) -> io::Result<bool> {
    let (family, kind) = (AddressFamily::NETLINK, SocketType::DGRAM);
    let socket = socket_with(family, kind, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG))?;
    send(&socket, &request(remote, local), SendFlags::empty())?;
    // The kernel has responded by the time that `send` returns.
    let mut response = [0; UID_OFFSET + 8];
    recv(&socket, &mut response, RecvFlags::DONTWAIT)?;
    let [uid, inode] = [UID_OFFSET, UID_OFFSET + 4]
        .map(|at| u32::from_ne_bytes(std::array::from_fn(|index| response[at + index])));
    // A closed socket has no inode and reports the user 0. Without an exact match, the kernel
    // returns a socket that listens on the port.
    Ok(response[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes()
        && response[STATE_OFFSET] != TCP_LISTEN
        && inode != 0
        && [0, geteuid().as_raw()].contains(&uid))
}

fn request(remote: SocketAddr, local: SocketAddr) -> Vec<u8> {
    let is_v4 = remote.ip().to_canonical().is_ipv4();
    let family = if is_v4 { AddressFamily::INET } else { AddressFamily::INET6 };
    let address = |address: SocketAddr| match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let fields: [&[u8]; 12] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        // The sequence number and the port ID.
        &[0; 8],
        &[family.as_raw().to_le_bytes()[0], IPPROTO_TCP, 0, 0],
        // All states.
        &[0xff; 4],
        &remote.port().to_be_bytes(),
        &local.port().to_be_bytes(),
        &address(remote),
        &address(local),
        // Any interface.
        &[0; 4],
        // No cookie.
        &[0xff; 8],
    ];
    fields.concat()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn own_socket_is_trusted_until_it_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (_accepted, remote) = listener.accept().unwrap();
        assert!(is_trusted(remote, local).unwrap());
        assert!(!is_trusted(local, "127.0.0.1:1".parse().unwrap()).unwrap(), "only a listener");
        drop(client);
        assert!(!is_trusted(remote, local).unwrap());
    }
}
