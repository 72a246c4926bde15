//! A machine's own firewall, by nftables. The switch loses frames in silence; this answers, so callers meet their other errors.

use std::io;
use std::process::Command;

use super::switch::Namespace;

/// Nothing passes but the refusals themselves.
const CLOSED: &str = "
flush ruleset
table ip chaos {
    chain refuse {
        meta l4proto tcp reject with tcp reset
        reject
    }
    chain input {
        type filter hook input priority filter
        iif lo accept
        jump refuse
    }
    chain output {
        type filter hook output priority filter
        oif lo accept
        tcp flags & rst == rst accept
        icmp type destination-unreachable accept
        jump refuse
    }
}
";

/// Refuses everything from and to a namespace.
pub(super) fn close(namespace: &Namespace) -> io::Result<()> {
    nft(namespace, CLOSED)
}

/// Lets everything pass.
pub(super) fn open(namespace: &Namespace) -> io::Result<()> {
    nft(namespace, "flush ruleset")
}

fn nft(namespace: &Namespace, rules: &str) -> io::Result<()> {
    let ran = namespace.adopt(Command::new("nft").arg(rules)).output();
    let ran = ran.map_err(|error| io::Error::new(error.kind(), format!("nft, of the package nftables: {error}")))?;
    if ran.status.success() { Ok(()) } else { Err(io::Error::other(String::from_utf8_lossy(&ran.stderr))) }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, TcpStream};
    use std::time::Duration;

    use super::*;
    use crate::world::processes::switch::{Device, Switch};

    #[test]
    #[ignore = "needs root and nft"]
    fn a_closed_firewall_refuses_callers_on_both_sides_until_it_opens() {
        let switch = Switch::new(1).unwrap();
        let [inside, outside] = [1, 2].map(|number| {
            let (namespace, address) = (Namespace::new().unwrap(), Ipv4Addr::new(10, 77, 0, number));
            switch.attach(&namespace, &Device { name: "eth0", address, prefix_length: 16 }).unwrap();
            let listener = namespace.run(|| TcpListener::bind((address, 7420))).unwrap().unwrap();
            (namespace, listener)
        });
        let calls = || {
            [(&inside, &outside), (&outside, &inside)].map(|((from, _), (_, to))| {
                let call = || TcpStream::connect_timeout(&to.local_addr()?, Duration::from_secs(20));
                from.run(call).unwrap().map(drop).map_err(|error| error.kind())
            })
        };
        close(&inside.0).unwrap();
        assert_eq!(calls(), [Err(io::ErrorKind::ConnectionRefused); 2]);
        open(&inside.0).unwrap();
        assert_eq!(calls(), [Ok(()); 2]);
    }
}
