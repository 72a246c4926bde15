//! Messages of peers: what is understood is understood alike from its own bytes, and can be told to people.
#![no_main]

use std::fmt::Debug;
use std::hint::black_box;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use prost::Message;
use quorumfence_machine::{AgentReport, Answer, Command, Holding, Order, Record, Rejected, Reply};
use quorumfence_node_server::agent_protocol::codec::Frames;
use quorumfence_node_server::agent_protocol::message::{
    agent_from_wire, agent_to_wire, controller_from_wire, controller_to_wire,
};
use quorumfence_proto::{convert, pb};

libfuzzer_sys::fuzz_mutator!(|room: &mut [u8], size: usize, size_max: usize, seed: u32| {
    quorumfence_fuzz::mutate(room, (size, size_max), seed, libfuzzer_sys::fuzzer_mutate)
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| read(input));

fn read(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else { return };
    match kind {
        b'e' => {
            if let Ok(Some(pb::entry::Payload::Command(command))) = pb::Entry::decode(bytes).map(|entry| entry.payload)
            {
                let command = both_ways::<pb::Command, Command>(&command.encode_to_vec());
                black_box(command.map(|command| command.change.to_string()));
            }
        }
        b'r' => {
            if let Some(Record::Event(record)) = both_ways::<pb::Record, Record>(bytes) {
                black_box(record.event.to_string());
            }
        }
        b'l' => {
            frames(bytes, |frame: pb::AgentFrame| {
                if let Some(pb::agent_frame::Kind::Message(message)) = frame.kind
                    && let Ok(Some(message)) = agent_from_wire(message)
                {
                    assert_eq!(agent_from_wire(agent_to_wire(message.clone())), Ok(Some(message)));
                }
            });
            frames(bytes, |frame: pb::ControllerFrame| {
                if let Some(pb::controller_frame::Kind::Message(message)) = frame.kind
                    && let Ok(Some(message)) = controller_from_wire(message)
                {
                    assert_eq!(controller_from_wire(controller_to_wire(message.clone())), Ok(Some(message)));
                }
            });
        }
        _ => {
            both_ways::<pb::AgentReport, AgentReport>(bytes);
            both_ways::<pb::Order, Order>(bytes);
            both_ways::<pb::OrderAnswer, Answer>(bytes);
            both_ways::<pb::HolderReply, Holding>(bytes);
            both_ways::<pb::Reply, Reply>(bytes);
            black_box(both_ways::<pb::Rejected, Rejected>(bytes).map(|rejected| rejected.to_string()));
        }
    }
}

/// Reads an agent's line until it breaks.
fn frames<M: Message + Default>(bytes: &[u8], hear: impl Fn(M)) {
    let (mut line, mut context) = (Frames::new(bytes), Context::from_waker(Waker::noop()));
    while let Poll::Ready(Ok(frame)) = pin!(line.receive()).poll(&mut context) {
        hear(frame);
    }
}

fn both_ways<P, M>(bytes: &[u8]) -> Option<M>
where
    P: Message + Default + From<M>,
    M: TryFrom<P, Error = convert::Error> + Clone + PartialEq + Debug,
{
    // Most inputs are refused, and that is right.
    let understood = M::try_from(P::decode(bytes).ok()?).ok()?;
    let own = P::from(understood.clone()).encode_to_vec();
    assert_eq!(M::try_from(P::decode(own.as_slice()).expect("its own bytes")).as_ref(), Ok(&understood));
    Some(understood)
}
