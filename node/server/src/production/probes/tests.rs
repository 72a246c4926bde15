//! Probes on loopback. The package's tests have those that need a network: no route, no permission, a dead neighbour.

use tokio::net::{TcpListener, TcpSocket};

use super::*;

const DEADLINE: Duration = Duration::from_secs(5);

#[tokio::test]
async fn any_response_is_a_sign_of_life() {
    for response in ["HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.0 503 Service Unavailable\r\n\r\n", "SSH-2.0-x\r\n", ""] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serve = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            let mut request = [0; 256];
            let length = connection.read(&mut request).await.unwrap();
            connection.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&request[..length]).into_owned()
        };
        let endpoint = format!("http://{address}/healthz");
        let request = format!("GET /healthz HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        assert_eq!(tokio::join!(NetworkProbes.health(&endpoint, DEADLINE), serve), (Outcome::Observed(true), request));
    }
}

#[tokio::test]
async fn a_reset_and_a_handshake_are_answers_and_a_dropped_packet_is_silence() {
    for scheme in ["tcp", "http"] {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let endpoint = format!("{scheme}://{}", socket.local_addr().unwrap());
        assert_eq!(NetworkProbes.health(&endpoint, DEADLINE).await, Outcome::Observed(true));
        // The first connection fills the backlog, and the kernel drops the packets of the next.
        let _listener = socket.listen(0).unwrap();
        assert_eq!(NetworkProbes.health(&endpoint, DEADLINE).await, Outcome::Observed(true));
        assert_eq!(NetworkProbes.health(&endpoint, Duration::from_secs(1)).await, Outcome::Unknown(Doubt::Timeout));
    }
}

#[tokio::test]
async fn a_handshake_of_the_kernel_is_no_response_and_a_greeting_or_a_close_is() {
    for (scheme, greeting) in [("tcp", "hello"), ("http", "hello"), ("tcp", "")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("{scheme}://{}", listener.local_addr().unwrap());
        let greet = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.write_all(greeting.as_bytes()).await.unwrap();
            connection.shutdown().await.unwrap();
            connection
        };
        assert_eq!(tokio::join!(NetworkProbes.responds(&endpoint, DEADLINE), greet).0, Outcome::Observed(true));
        let unanswered = NetworkProbes.responds(&endpoint, Duration::from_millis(300)).await;
        assert_eq!(unanswered, Outcome::Unknown(Doubt::Timeout));
    }
}

#[tokio::test]
#[ignore = "needs the right to ping"]
async fn this_machine_answers_a_ping() {
    assert_eq!(NetworkProbes.ping("127.0.0.1", DEADLINE).await, Outcome::Observed(true));
}

#[tokio::test]
async fn a_probe_that_is_malformed_or_has_no_time_left_is_not_silence() {
    let refused = Outcome::Refused(Refusal::Unsupported);
    assert_eq!(NetworkProbes.ping("not an address", DEADLINE).await, refused);
    assert_eq!(NetworkProbes.health("not a url", DEADLINE).await, refused);
    assert_eq!(NetworkProbes.responds("not a url", DEADLINE).await, refused);
    assert_eq!(NetworkProbes.ping("127.0.0.1", Duration::ZERO).await, refused);
}

#[test]
fn an_address_names_one_host() {
    for good in ["192.0.2.1", "2001:db8::1", "fe80::1%eth0.7", "kvm-07", "kvm_07.example.org."] {
        assert_eq!(Probe::ping(good), Ok(Probe { host: good.into(), port: 0, protocol: Protocol::Icmp }));
    }
    for bad in
        ["", "-f", "a..b", "a:22", "10.0.1", "192.0.2.256", "0.0.0.0", "224.0.0.1", "255.255.255.255", "ff02::1%a"]
    {
        assert_eq!(Probe::ping(bad).ok(), None, "{bad}");
    }
}

#[test]
fn an_endpoint_has_a_scheme_a_host_and_a_port() {
    let parsed = |endpoint| Probe::health(endpoint).ok().map(|probe| (probe.host, probe.port));
    for (good, host, port) in [
        ("http://a", "a", 80),
        ("http://a:81/b:c", "a", 81),
        ("http://[::1]/", "::1", 80),
        ("tcp://[::1]:22", "::1", 22),
    ] {
        assert_eq!(parsed(good), Some((host.into(), port)));
    }
    for bad in ["a:80", "https://a", "http://", "http://a:x", "http://a/\r\n", "tcp://a", "tcp://a:0", "tcp://a:65536"]
    {
        assert_eq!(parsed(bad), None, "{bad}");
    }
}

#[test]
fn warnings_are_limited_for_each_target_and_in_all() {
    let (mut limiter, now) = (WarningLimiter(BTreeMap::new()), Instant::now());
    assert_eq!([limiter.allows("a", now), limiter.allows("a", now)], [true, false]);
    assert_eq!((0..1000).filter(|host| limiter.allows(&host.to_string(), now)).count(), WARNINGS_MAX - 1);
    assert!(limiter.allows("a", now + WARNING_INTERVAL));
}
