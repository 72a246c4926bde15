//! A replica on the disk, harmed at every call that changes anything there: founding, append, vote, apply, snapshots, purge,
//! the installation of a snapshot, and a follower's votes, appends and truncations. Also at every read of a second life.
//!
//! Whatever happened, the next life has all that was acknowledged (S6), no entry leads to another state than it did before
//! (S8), and the replica goes on. A life that a fault ends says why.
//!
//! Each life is a process of its own: this test's program, told by its environment whom to play. A usual run harms some of
//! the calls; `QUORUMFENCE_TEST_CALL_SEED=7` harms others, and `QUORUMFENCE_TEST_EVERY_CALL=1` all of them.

use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumfence_machine::{
    Actor, Change, ClusterId, ClusterTime, Command as Wish, ControllerId, LogIndex, Millis, RequestId, Segment,
    Settings, State as Machine, Version, WallMillis,
};
use quorumfence_proto::{SNAPSHOT_FORMAT, convert, pb};
use quorumfence_raft::{
    AppliedEntry, ApplyObserver, CallError, Environment, Expect, Fatal, Folder, Identity, InitializeError, Lane,
    Options, Peer, ProposeError, Replica, Request, Response, Rocks, Setup, SnapshotTransfer, SystemClock, TokioRuntime,
    Transport,
};

use super::*;

const CLUSTER: ClusterId = ClusterId([7; 16]);
const PLACE: &str = "QUORUMFENCE_TEST_REPLICA_FOLDER";
const PART: &str = "QUORUMFENCE_TEST_REPLICA_PART";
const EVERY_CALL: &str = "QUORUMFENCE_TEST_EVERY_CALL";
const CALL_SEED: &str = "QUORUMFENCE_TEST_CALL_SEED";
/// How a life ends that a fault ended, after it said why.
const STOPPED: i32 = 3;
/// How a life ends whose entry led to another state than in an earlier life.
const DIVERGED: i32 = 4;
/// Changes that one life makes: with these options they bring snapshots and purges.
const CHANGES: usize = 12;
const SNAPSHOTS: u64 = 3;
const TERMS: u64 = 4;
/// Calls that a usual run harms in each way, for each part.
const SAMPLE: u64 = 24;
/// Most of a life is waiting.
const AT_ONCE: usize = 6;

#[derive(Debug)]
struct Alone;

impl Environment for Alone {
    type Runtime = TokioRuntime;
    type Kv = Rocks;
    type Files = Folder;
    type Transport = Nobody;
    type Clock = SystemClock;
}

/// Reaches nobody.
#[derive(Debug, Clone)]
struct Nobody;

impl Transport for Nobody {
    async fn call(&self, _: &Peer, _: Lane, _: Request, _: Duration) -> Result<Response, CallError> {
        Err(CallError::Unreachable("nobody is there".into()))
    }
}

/// Notes beside the disk what each entry led to, over all lives.
struct Diary(PathBuf);

impl Diary {
    fn note(&self, at: LogIndex, state: &Machine) {
        let line = format!("{at} {}\n", state.digest());
        let known = fs::read_to_string(&self.0).unwrap_or_default();
        let before = known.split_inclusive('\n').find(|known| known.split(' ').next() == line.split(' ').next());
        if before.is_some_and(|before| before != line) {
            eprintln!("in an earlier life it was {before:?}, and now it is {line}");
            exit(DIVERGED);
        }
        OpenOptions::new().append(true).create(true).open(&self.0).unwrap().write_all(line.as_bytes()).unwrap();
    }
}

impl ApplyObserver for Diary {
    fn applied(&self, passage: &AppliedEntry<'_>) {
        self.note(passage.at, passage.state);
    }

    fn installed(&self, at: LogIndex, state: &Machine) {
        self.note(at, state);
    }
}

/// Ends this process as a controller does whose disk failed.
fn stop(why: impl fmt::Display) -> ! {
    eprintln!("stopped: {why}");
    exit(STOPPED)
}

/// Ends this process from whatever thread, while others are in RocksDB: its destructors would take their locks away.
#[expect(unsafe_code, reason = "the standard library ends no process without destructors")]
fn exit(code: i32) -> ! {
    // SAFETY: it takes a number and does not return.
    unsafe { libc::_exit(code) }
}

fn acknowledged(folder: &Path) -> Vec<String> {
    let text = fs::read_to_string(folder.join("acknowledged")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

fn acknowledge(folder: &Path, what: &str) {
    let mut file = OpenOptions::new().append(true).create(true).open(folder.join("acknowledged")).unwrap();
    writeln!(file, "{what}").unwrap();
}

async fn open(folder: &Path, node: u64) -> Replica<Alone> {
    let at = folder.join("mounted");
    let expect = if acknowledged(folder).is_empty() { Expect::New } else { Expect::Existing };
    let options = Options {
        heartbeat: Millis(10),
        election_min: Millis(30),
        // A proposal is sent again after this time, so one commit must fit into it, also on a busy machine.
        election_max: Millis(2000),
        snapshot_after: 5,
        log_kept: 1,
        ..Options::default()
    };
    let setup = Setup {
        identity: Identity { cluster: CLUSTER.to_string(), node },
        expect,
        options,
        kv: Rocks::open(&at.join("db")).unwrap_or_else(|error| stop(error)),
        files: Folder::open(&at.join("snapshots")).unwrap_or_else(|error| stop(error)),
        transport: Nobody,
        clock: SystemClock,
        fatal: Fatal::new(|error| stop(error)),
        apply_observer: Some(Arc::new(Diary(folder.join("diary")))),
    };
    Replica::open(setup).await.unwrap_or_else(|error| stop(error))
}

fn segment(number: usize) -> Change {
    let id = format!("s{number:03}").parse().unwrap();
    Change::SegmentCreate { segment: Segment { id, ..Segment::default() } }
}

fn segments(replica: &Replica<Alone>) -> Vec<String> {
    replica.read(|state| {
        assert_eq!(state.check(), []);
        state.segments().map(|segment| segment.id.to_string()).collect()
    })
}

/// A founder that votes for itself, appends, applies, writes snapshots and purges.
async fn lead(folder: &Path) {
    let replica = open(folder, 1).await;
    match replica.initialize_first("127.0.0.1:1".into()).await {
        Ok(()) | Err(InitializeError::Initialized) => {}
        Err(error @ InitializeError::Stopped(_)) => stop(error),
    }
    let (name, address) = ("lab".into(), "127.0.0.1:1".into());
    let create = Change::ClusterCreate {
        cluster: CLUSTER,
        name,
        address,
        settings: Settings::default(),
        version: Version::FIRST,
    };
    propose(&replica, 255, create).await;
    let there = segments(&replica);
    assert!(there.starts_with(&acknowledged(folder)), "acknowledged and lost: {there:?} {:?}", acknowledged(folder));
    for number in there.len()..there.len() + CHANGES {
        propose(&replica, number, segment(number)).await;
        acknowledge(folder, &format!("s{number:03}"));
    }
    replica.shutdown().await;
}

async fn propose(replica: &Replica<Alone>, number: usize, change: Change) {
    let request = RequestId([u8::try_from(number).unwrap(); 16]);
    match replica.propose(Actor::Operator("ada".into()), Some(request), change).await {
        Ok(_) | Err(ProposeError::Rejected(_)) => {}
        Err(error) => stop(error),
    }
}

/// Returns what a leader sends to whoever needs its snapshot number `nth`.
fn snapshot(nth: u64) -> SnapshotTransfer {
    let mut state = Machine::default();
    let (name, address) = ("lab".into(), "127.0.0.1:1".into());
    let create = Change::ClusterCreate {
        cluster: CLUSTER,
        name,
        address,
        settings: Settings::default(),
        version: Version::FIRST,
    };
    let changes = std::iter::once(create).chain((0..usize::try_from(10 * nth).unwrap()).map(segment));
    for (change, at) in changes.zip(2..) {
        let by = Actor::Operator("ada".into());
        let command = Wish { by, wall: WallMillis(at), clock: ClusterTime(at), request: None, change };
        state.apply(LogIndex(at), &command).reply.unwrap();
    }
    let rows = state.records();
    let data = rows.iter().flat_map(|row| {
        let value = convert::encode_record(row);
        [length_delimiter(value.len()), value].concat()
    });
    let peer = |id| pb::Peer { id, address: format!("127.0.0.1:{id}") };
    let configs = vec![pb::membership::Config { voters: vec![1] }];
    let membership = pb::Membership { configs, nodes: vec![peer(1), peer(2)] };
    let log_id = |index| Some(pb::LogId { term: 1, node_id: 0, index });
    SnapshotTransfer {
        vote: pb::RaftVote { term: 1, node_id: 1, committed: true },
        header: pb::SnapshotHeader {
            format: SNAPSHOT_FORMAT,
            last_log_id: log_id(100 * nth),
            membership: Some(pb::StoredMembership { log_id: log_id(1), membership: Some(membership) }),
            records: rows.len() as u64,
        },
        data: data.collect(),
    }
}

/// Returns a number as protobuf writes it: seven bits a byte, the lowest first.
fn length_delimiter(mut length: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while length > 127 {
        bytes.push(u8::try_from(length & 127).unwrap() | 128);
        length >>= 7;
    }
    bytes.push(u8::try_from(length).unwrap());
    bytes
}

/// A learner that gets one snapshot after the other.
async fn follow(folder: &Path) {
    let replica = open(folder, 2).await;
    let (there, expected) = (segments(&replica).len(), 10 * acknowledged(folder).len());
    assert!(there >= expected && there.is_multiple_of(10), "{there} rows of a snapshot, {expected} were acknowledged");
    let installed = there as u64 / 10;
    for nth in installed + 1..=installed + SNAPSHOTS {
        match replica.handle(ControllerId(1), Request::InstallSnapshot(snapshot(nth))).await {
            Ok(_) => acknowledge(folder, "installed"),
            Err(error) => stop(error),
        }
        assert_eq!(segments(&replica).len() as u64, 10 * nth);
    }
    replica.shutdown().await;
}

/// Returns the last term in which this was acknowledged; 0 where it never was.
fn last_term(folder: &Path, what: &str) -> u64 {
    acknowledged(folder).iter().filter_map(|line| line.strip_prefix(what)?.trim().parse().ok()).max().unwrap_or(0)
}

/// Asks for a vote, as a candidate whose log is ahead and whom no lease holds up.
async fn is_granted(replica: &Replica<Alone>, node_id: u64, term: u64) -> bool {
    let request = pb::VoteRequest {
        vote: Some(pb::RaftVote { term, node_id, committed: false }),
        last_log_id: Some(pb::LogId { term, node_id: 0, index: u32::MAX.into() }),
        leadership_transfer: true,
    };
    let reply = replica.handle(ControllerId(node_id), Request::Vote(request)).await.unwrap_or_else(|error| stop(error));
    matches!(reply, Response::Vote(reply) if reply.granted)
}

/// Sends blank entries of this term, as its leader.
async fn is_appended(replica: &Replica<Alone>, term: u64, behind: Option<pb::LogId>, count: u64) -> bool {
    let first = behind.map_or(0, |id| id.index + 1);
    let blank = |index| pb::Entry {
        format: Version::FIRST.0,
        id: Some(pb::LogId { term, node_id: 0, index }),
        payload: Some(pb::entry::Payload::Blank(pb::Unit {})),
    };
    let request = Request::AppendEntries(pb::AppendEntriesRequest {
        vote: Some(pb::RaftVote { term, node_id: 1, committed: true }),
        prev_log_id: behind,
        entries: (first..first + count).map(blank).collect(),
        leader_commit: None,
    });
    let reply = replica.handle(ControllerId(1), request).await.unwrap_or_else(|error| stop(error));
    let success = Some(pb::append_entries_reply::Kind::Success(pb::Unit {}));
    matches!(reply, Response::AppendEntries(reply) if reply.kind == success)
}

/// A follower that grants a vote in each term and takes two entries, of which the next term replaces the second.
async fn vote(folder: &Path) {
    let replica = open(folder, 2).await;
    let voted = last_term(folder, "voted");
    assert!(voted == 0 || !is_granted(&replica, 3, voted).await, "it votes twice in term {voted}");
    for term in voted + 1..=voted + TERMS {
        assert!(is_granted(&replica, 1, term).await, "it does not vote in term {term}");
        acknowledge(folder, &format!("voted {term}"));
        let kept = acknowledged(folder).iter().filter(|line| line.starts_with("appended")).count() as u64;
        let appended = last_term(folder, "appended");
        let of_then = |index| pb::LogId { term: appended, node_id: 0, index };
        // Only an append that was cut short since may have replaced the second.
        if kept > 0 && appended + 1 == term {
            assert!(is_appended(&replica, term, Some(of_then(kept)), 0).await, "acknowledged and lost: #{kept}");
        }
        let behind = kept.checked_sub(1).map(of_then);
        assert!(is_appended(&replica, term, behind, 2).await, "acknowledged and lost: {behind:?}");
        acknowledge(folder, &format!("appended {term}"));
    }
    replica.shutdown().await;
}

/// Plays one life, in this process.
fn live(part: &str, folder: &Path) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let life = async {
            match part {
                "leader" => lead(folder).await,
                "learner" => follow(folder).await,
                _ => vote(folder).await,
            }
        };
        tokio::time::timeout(TIMEOUT, life).await.expect("a replica works or stops, and does not hang");
    });
}

fn start(part: &str, bench: &Bench) -> Output {
    let name = format!("tests::replica::a_{part}_keeps_its_promises_whatever_its_disk_does");
    let mut life = Command::new(std::env::current_exe().unwrap());
    life.args(["--ignored", "--exact", &name, "--nocapture"]).env(PLACE, bench.folder.path()).env(PART, part);
    life.stdin(Stdio::null()).output().unwrap()
}

fn told(output: &Output) -> String {
    format!("{}\n{}{}", output.status, String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// What is done to one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Blow {
    Change(Harm),
    Read,
}

fn live_well(part: &str, bench: &Bench) {
    let whole = start(part, bench);
    assert!(whole.status.success(), "{}", told(&whole));
}

/// Harms one call of a life, and perhaps cuts the power as well; the next life must go well.
fn harm(part: &str, nth: u64, harm: Blow, cuts_power: bool) {
    let bench = bench();
    match harm {
        Blow::Change(harm) => bench.disk.harm_call(nth, harm),
        Blow::Read => {
            live_well(part, &bench);
            bench.disk.harm_read(nth);
        }
    }
    let first = start(part, &bench);
    // Not every life makes as many calls as the one in which they were counted.
    bench.disk.harm_no_call();
    let text = told(&first);
    let is_explained = match first.status.code() {
        Some(0) => true,
        Some(STOPPED) => text.contains("stopped: ") && !text.contains("panicked"),
        Some(_) => false,
        None => harm == Blow::Change(Harm::Kill),
    };
    assert!(is_explained, "{part}, call {nth}, {harm:?}: {text}");
    if cuts_power {
        bench.lose_all();
    }
    let second = start(part, &bench);
    assert!(
        second.status.success(),
        "{part}, call {nth}, {harm:?}, power cut {cuts_power}: {text}\nthen {}",
        told(&second)
    );
}

/// Returns which of so many calls are harmed.
fn chosen(part: &str, kind: &str, calls: u64) -> impl Iterator<Item = u64> {
    assert!(calls > 0, "{part}: no {kind}");
    let step = if std::env::var_os(EVERY_CALL).is_some() { 1 } else { (calls / SAMPLE).max(1) };
    let seed: u64 = std::env::var(CALL_SEED).map_or(0, |seed| seed.parse().unwrap());
    let first = seed % step + 1;
    eprintln!("{part}: {calls} {kind}; harming every {step}th from the {first}th on");
    (first..=calls).step_by(usize::try_from(step).unwrap())
}

fn harm_calls(part: &str) {
    if let Some(folder) = std::env::var_os(PLACE) {
        return live(part, Path::new(&folder));
    }
    let bench = bench();
    live_well(part, &bench);
    let (calls, reads_before) = (bench.disk.calls(), bench.disk.reads());
    live_well(part, &bench);
    let reads = bench.disk.reads() - reads_before;
    drop(bench);
    let harms = [Harm::Broken, Harm::Full, Harm::Kill].into_iter().flat_map(|harm| [(harm, false), (harm, true)]);
    let cases: Vec<(u64, Blow, bool)> = chosen(part, "calls", calls)
        .flat_map(|nth| harms.clone().map(move |(harm, cuts_power)| (nth, Blow::Change(harm), cuts_power)))
        .chain(chosen(part, "reads", reads).map(|nth| (nth, Blow::Read, false)))
        .collect();
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some((nth, kind, cuts_power)) = cases.get(next.fetch_add(1, Ordering::SeqCst)) {
                    harm(part, *nth, *kind, *cuts_power);
                }
            });
        }
    });
}

#[test]
#[ignore = "needs root and FUSE"]
fn a_leader_keeps_its_promises_whatever_its_disk_does() {
    harm_calls("leader");
}

#[test]
#[ignore = "needs root and FUSE"]
fn a_learner_keeps_its_promises_whatever_its_disk_does() {
    harm_calls("learner");
}

#[test]
#[ignore = "needs root and FUSE"]
fn a_follower_keeps_its_promises_whatever_its_disk_does() {
    harm_calls("follower");
}
