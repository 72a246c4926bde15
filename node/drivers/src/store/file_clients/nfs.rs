//! Tells a server of NFS 4.1 or later that a client has restarted, so that it drops that client's locks.
//!
//! This takes the operations below from RFC 8881. NFS libraries cannot send them under another client's name.
//!
//! | operation | effect |
//! | --- | --- |
//! | `EXCHANGE_ID` as an update | None. Its error says whether the server knows the name, and would let us use it. |
//! | `EXCHANGE_ID` with a new verifier | The server expects a new incarnation of the client. |
//! | `CREATE_SESSION` | It confirms that incarnation, and drops the state of the old one. |
//! | `DESTROY_SESSION`, `DESTROY_CLIENTID` | It forgets the new one too. |

use std::io;
use std::net::SocketAddr;

use quorumfence_machine::BootId;
use quorumfence_machine::file_locks::FileClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Error;
use crate::hypervisor::mounts::Mount;

const PORT: u16 = 2049;

const EXCHANGE_ID: u32 = 42;
const CREATE_SESSION: u32 = 43;
const DESTROY_SESSION: u32 = 44;
const DESTROY_CLIENTID: u32 = 57;

/// The flag `EXCHGID4_FLAG_UPD_CONFIRMED_REC_A`.
const UPDATE: u32 = 0x4000_0000;

const OK: u32 = 0;
const NO_SUCH_CLIENT: u32 = 2;
const DELAY: u32 = 10_008;
const OTHER_VERIFIER: u32 = 10_027;

/// In the header of a record of ONC RPC (RFC 5531), the bit that marks its last fragment.
const LAST_FRAGMENT: u32 = 1 << 31;

/// The answers to these operations have a few hundred bytes.
const REPLY_BYTES_MAX: u32 = 16 << 10;

/// The name under which Linux appears to servers, if its parameter `nfs4_unique_id` is its boot id.
pub(super) struct Identity<'a> {
    pub(super) boot: BootId,
    pub(super) minor_version: u32,
    pub(super) node_name: &'a str,
}

impl Identity<'_> {
    fn name(&self) -> String {
        format!("Linux NFSv4.{} {}/{}", self.minor_version, self.boot, self.node_name)
    }
}

/// Returns the client that a mount has if its host is set up for releases.
pub(super) fn client_of(mount: &Mount) -> Result<FileClient, Error> {
    let version = mount.option("vers").unwrap_or("unknown");
    let minor_version = version.strip_prefix("4.").and_then(|minor| minor.parse().ok()).filter(|minor| *minor > 0);
    let Some(minor_version) = minor_version else {
        return Err(Error::Refused(format!("it has NFS version {version}; mount it with vers=4.2 or vers=4.1")));
    };
    let address = mount.server.ok_or_else(|| Error::Refused("its server's address is not known".into()))?;
    let is_tcp = mount.option("proto").is_some_and(|protocol| protocol.starts_with("tcp"));
    let port = mount.option("port").and_then(|port| port.parse().ok()).filter(|port| is_tcp && *port != 0);
    Ok(FileClient::Nfs {
        server: SocketAddr::new(address, port.unwrap_or(PORT)).to_string(),
        minor_version,
        node_name: rustix::system::uname().nodename().to_string_lossy().into(),
    })
}

/// Checks that the server knows a client by this name, and would accept its restart from us.
pub(super) async fn verify(server: SocketAddr, client: &Identity<'_>) -> Result<(), Error> {
    if Connection::open(server, client).await?.is_known().await? {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "its server knows no client '{}'; give each boot an NFS identity of its own, as \
         /usr/share/doc/quorumfence/deploy/docs/guests/storage.md shows, and reboot",
        client.name()
    )))
}

pub(super) async fn release(server: SocketAddr, client: &Identity<'_>) -> Result<(), Error> {
    let mut connection = Connection::open(server, client).await?;
    if !connection.is_known().await? {
        return Ok(());
    }
    let exchanged = connection.exchange_id(0).await?.into_result("EXCHANGE_ID")?;
    // The result begins with the client's number and the sequence number for its first session.
    let (number, sequence) = (Reader(&exchanged).take(8)?, Reader(&exchanged).skip(8)?.take(4)?);
    // No padding, sizes of requests, replies and cached replies, operations in a request, requests at once, no RDMA.
    let channel = words(&[0, 8192, 8192, 4096, 4, 1, 0]);
    // The callback's program, and one way to secure it: none.
    let callback = words(&[0x4000_0000, 1, 0]);
    let arguments = [number, sequence, &words(&[0]), &channel, &channel, &callback].concat();
    let created = connection.call(CREATE_SESSION, &arguments).await?.into_result("CREATE_SESSION")?;

    // The locks are gone. If these fail, the server forgets our empty client after its lease time.
    drop(connection.call(DESTROY_SESSION, Reader(&created).take(16)?).await);
    drop(connection.call(DESTROY_CLIENTID, number).await);
    Ok(())
}

struct Connection<'a> {
    stream: TcpStream,
    client: &'a Identity<'a>,
}

/// The answer to one operation.
#[derive(Debug, PartialEq, Eq)]
struct Reply {
    status: u32,
    result: Vec<u8>,
}

impl<'a> Connection<'a> {
    async fn open(server: SocketAddr, client: &'a Identity<'a>) -> Result<Self, Error> {
        Ok(Self { stream: TcpStream::connect(server).await.map_err(|error| broken(&error))?, client })
    }

    async fn is_known(&mut self) -> Result<bool, Error> {
        let reply = self.exchange_id(UPDATE).await?;
        match reply.status {
            OTHER_VERIFIER => Ok(true),
            NO_SUCH_CLIENT => Ok(false),
            status => Err(unexpected("EXCHANGE_ID", status)),
        }
    }

    async fn exchange_id(&mut self, flags: u32) -> Result<Reply, Error> {
        let verifier = rand::random::<[u8; 8]>();
        // After the flags: no protection of the state, and no name of an implementation.
        let arguments = [&verifier[..], &opaque(self.client.name().as_bytes()), &words(&[flags, 0, 0])].concat();
        self.call(EXCHANGE_ID, &arguments).await
    }

    /// Sends a `COMPOUND` with one operation.
    async fn call(&mut self, operation: u32, arguments: &[u8]) -> Result<Reply, Error> {
        let id = rand::random();
        // A call, of RPC 2, to the program NFS, version 4, procedure COMPOUND, with AUTH_SYS.
        let header = words(&[id, 0, 2, 100_003, 4, 1, 1]);
        // Linux manages its state as root without further groups, and only the same user may restart a client.
        let credential = opaque(&[words(&[0]), opaque(b"quorumfence"), words(&[0, 0, 0])].concat());
        // No verifier, and no tag.
        let compound = words(&[0, 0, 0, self.client.minor_version, 1, operation]);
        let record = [&header[..], &credential, &compound, arguments].concat();
        let framed = [words(&[LAST_FRAGMENT | length_of(&record)]), record].concat();
        let exchange = async {
            self.stream.write_all(&framed).await?;
            let frame = self.stream.read_u32().await?;
            let length = frame & !LAST_FRAGMENT;
            if frame == length || length > REPLY_BYTES_MAX {
                return Err(io::Error::other("its answer is too long"));
            }
            let mut reply = vec![0; length as usize];
            self.stream.read_exact(&mut reply).await?;
            Ok(reply)
        };
        Reply::parse(&exchange.await.map_err(|error| broken(&error))?, id)
    }
}

impl Reply {
    fn parse(record: &[u8], id: u32) -> Result<Self, Error> {
        let mut reader = Reader(record);
        if [reader.word()?, reader.word()?] != [id, 1] {
            return Err(malformed());
        }
        if reader.word()? != 0 {
            return Err(Error::Refused("its server refuses AUTH_SYS from an unprivileged port".into()));
        }
        // The verifier's kind and body.
        reader.word()?;
        reader.opaque()?;
        if reader.word()? != 0 {
            return Err(Error::Refused("its server does not accept the call".into()));
        }
        let status = reader.word()?;
        if status != OK {
            return Ok(Self { status, result: Vec::new() });
        }
        // The tag, and then the number of results, the operation and its status.
        reader.opaque()?;
        Ok(Self { status, result: reader.skip(12)?.0.into() })
    }

    fn into_result(self, operation: &str) -> Result<Vec<u8>, Error> {
        if self.status == OK { Ok(self.result) } else { Err(unexpected(operation, self.status)) }
    }
}

/// Reads XDR (RFC 4506).
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or_else(malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    fn skip(mut self, length: usize) -> Result<Self, Error> {
        self.take(length)?;
        Ok(self)
    }

    fn word(&mut self) -> Result<u32, Error> {
        Ok(u32::from_be_bytes(self.take(4)?.try_into().map_err(|_| malformed())?))
    }

    fn opaque(&mut self) -> Result<&'a [u8], Error> {
        let length = self.word()? as usize;
        self.take(length.next_multiple_of(4))
    }
}

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

fn opaque(bytes: &[u8]) -> Vec<u8> {
    let mut encoded = [&words(&[length_of(bytes)]), bytes].concat();
    encoded.resize(encoded.len().next_multiple_of(4), 0);
    encoded
}

fn length_of(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("a message to the agent is far shorter than 4 GiB")
}

fn unexpected(operation: &str, status: u32) -> Error {
    if status == DELAY {
        return Error::Unanswered("its server is busy".into());
    }
    Error::Refused(format!(
        "its server answers {operation} with NFS status {status}; a release needs sec=sys, and a client without Kerberos"
    ))
}

fn broken(error: &io::Error) -> Error {
    Error::Unanswered(format!("the connection to its server fails: {error}"))
}

fn malformed() -> Error {
    Error::Unanswered("its server's answer is malformed".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hypervisor::mounts::Mounts;

    fn client_with(options: &str) -> Result<(String, u32), Error> {
        let mounts = Mounts::parse(&format!("40 1 0:50 / /srv/vms rw - nfs4 nas:/vms rw,{options}"));
        let FileClient::Nfs { server, minor_version, .. } = client_of(mounts.of_file_servers().next().unwrap())? else {
            panic!("it is a mount of NFS");
        };
        Ok((server, minor_version))
    }

    #[test]
    fn only_a_mount_with_sessions_has_a_client_and_that_is_at_its_port_for_tcp() {
        assert_eq!(client_with("vers=4.2,proto=tcp,addr=192.0.2.9"), Ok(("192.0.2.9:2049".into(), 2)));
        let on_ipv6 = client_with("vers=4.1,proto=tcp6,port=12049,clientaddr=2001:db8::1,addr=2001:db8::9");
        assert_eq!(on_ipv6, Ok(("[2001:db8::9]:12049".into(), 1)));
        assert_eq!(client_with("vers=4.2,proto=rdma,port=20049,addr=192.0.2.9"), Ok(("192.0.2.9:2049".into(), 2)));
        for version in ["3", "4.0"] {
            let advice = format!("it has NFS version {version}; mount it with vers=4.2 or vers=4.1");
            assert_eq!(client_with(&format!("vers={version},addr=192.0.2.9")), Err(Error::Refused(advice)));
        }
    }

    #[test]
    fn a_reply_that_is_cut_short_or_answers_another_call_is_no_result() {
        let reply = words(&[7, 1, 0, 0, 0, 0, OK, 0, 1, EXCHANGE_ID, OK, 99]);
        assert_eq!(Reply::parse(&reply, 7), Ok(Reply { status: OK, result: words(&[99]) }));
        assert_eq!(Reply::parse(&reply, 8), Err(malformed()));
        for length in 0..reply.len() - 4 {
            assert_eq!(Reply::parse(&reply[..length], 7), Err(malformed()), "{length}");
        }
    }
}
