//! The agent stops in order, whatever its clients and its log do.

use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use breaker_client::wire::{Action, Request, Response};
use breaker_tests::harness::{Agent, Frames, Plan, Timing, policy, wait_for};
use rustix::process::{Pid, Signal, kill_process};

/// A service manager's patience, and the promise made to it.
const STOP_MAX: Duration = Duration::from_secs(5);

pub(crate) fn a_signal_ends_it_well_whoever_is_connected() -> [Timing; 2] {
    [Signal::TERM, Signal::INT].map(|signal| {
        let mut agent = Agent::alone("");
        let idle: Vec<_> = (0..50).map(|_| agent.connect()).collect();
        let mut watcher = agent.connect();
        assert_eq!(watcher.ask(Request::Watch), Response::Watching);
        let silent = UnixStream::connect(agent.socket()).expect("it listens");
        let began = Instant::now();
        agent.signal(signal);
        let ended = agent.wait_end();
        assert_eq!(ended.code(), Some(0), "{signal:?} after {:?}:\n{}", began.elapsed(), agent.log());
        assert!(!agent.socket().exists(), "the socket is removed");
        assert!(agent.log().contains("stopped"), "{}", agent.log());
        drop((idle, watcher, silent));
        Timing { step: "the shutdown", took: began.elapsed(), limit: STOP_MAX }
    })
}

/// Four clients ask as fast as they can when the signal comes. What is answered must be whole, right and in order, and
/// the end must come between two answers; what was never read may stay unanswered.
pub(crate) fn requests_in_flight_at_shutdown_get_complete_answers() -> [Timing; 1] {
    let mut agent = Agent::alone(&policy("failure_threshold: off"));
    let answered: Arc<[AtomicU32; 4]> = Arc::default();
    let askers: Vec<_> = (0..4)
        .map(|number| {
            let (client, answered) = (agent.connect(), Arc::clone(&answered));
            std::thread::spawn(move || ask_until_the_end(client, &answered[number]))
        })
        .collect();
    wait_for("all to be answered", || {
        answered.iter().all(|answered| answered.load(Ordering::SeqCst) > 1_000).then_some(())
    });
    let began = Instant::now();
    agent.signal(Signal::TERM);
    assert_eq!(agent.wait_end().code(), Some(0), "{}", agent.log());
    let took = began.elapsed();
    for asker in askers {
        let end = asker.join().expect("every answer was right");
        assert!(matches!(end, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{end}");
    }
    [Timing { step: "the shutdown", took, limit: Duration::from_secs(2) }]
}

/// Asks in batches, each sent whole before its first answer is taken; what ended it.
fn ask_until_the_end(mut client: Frames, answered: &AtomicU32) -> ErrorKind {
    loop {
        // What cannot be sent any more is no error: answers to what was sent before may still lie there.
        for _ in 0..32 {
            let _ = client.send(Request::Query { service: "demo".to_owned() });
        }
        for _ in 0..32 {
            match client.receive() {
                Err(end) => return end.kind(),
                Ok(frame) => {
                    assert_eq!(frame.id, answered.fetch_add(1, Ordering::SeqCst), "in order");
                    assert!(matches!(frame.response, Response::Verdict(_)), "{frame:?}");
                }
            }
        }
    }
}

/// What reads the log stops reading it, or is gone, as a collector that hangs or a disk that is full.
pub(crate) fn an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped() -> Vec<Timing> {
    let mut timings = Vec::new();
    for is_gone in [false, true] {
        let plan = Plan::new("alone", "").flags(&["--gossip-listen", "off"]);
        let mut agent = plan.command().stderr(Stdio::piped()).spawn().expect("breakerd starts");
        wait_for("the agent to be ready", || UnixStream::connect(plan.socket()).ok());
        if is_gone {
            drop(agent.stderr.take());
        }
        let mut frames = Frames::connect(&plan.socket());
        for action in [Action::ForceOpen, Action::Reset].into_iter().cycle().take(2_000) {
            let operate = Request::Operate { service: "demo".into(), action, for_ms: None, reason: None };
            assert!(!matches!(frames.ask(operate), Response::Failed(_)));
        }
        let pid = Pid::from_child(&agent);
        kill_process(pid, Signal::TERM).expect("it runs");
        let signalled = Instant::now();
        let ended = wait_for("the end of the agent", || agent.try_wait().expect("it is our child"));
        timings.push(Timing { step: "the shutdown", took: signalled.elapsed(), limit: STOP_MAX });
        assert!(ended.success(), "{ended}");
    }
    timings
}

pub(crate) fn a_stream_ends_with_its_agent_and_does_not_keep_it() -> [Timing; 1] {
    let mut agent = Agent::alone("");
    let request = agent.http_socket().get("/v1/events").header("Accept", "text/event-stream");
    let mut stream = BufReader::new(request.header("Last-Event-ID", "1-1").stream());
    agent.ctl(&["force-open", "a"]).well();
    assert!((&mut stream).lines().any(|line| line.expect("it is text").starts_with("data: ")));
    agent.signal(Signal::TERM);
    let signalled = Instant::now();
    assert!(agent.wait_end().success());
    stream.read_to_end(&mut Vec::new()).expect("the stream ends");
    [Timing { step: "the shutdown", took: signalled.elapsed(), limit: Duration::from_secs(3) }]
}
