//! Gathering a status: a part that fails is an error, unless the agent is too old to have it.

use std::mem::discriminant;

use breaker_client::wire::{
    BaselinePage, DetailsPage, EventsPage, Failure, FailureCode, Greeting, LatencyPage, Mesh, Request, Response,
    Standing, Verdict, WithPeers,
};
use breaker_client::{AskError, Options};

use crate::breakerctl::{breakerctl, code, err, out, page};
use crate::fake::{Hello, OnSocket, Reaction, WELCOME, friendly, in_memory, unused_path};

/// Answers every part of a status, for an agent with one service.
pub(crate) fn healthy(request: &Request) -> Reaction {
    Reaction::Answer(match request {
        Request::Status { .. } => page(&["a"], None),
        Request::Query { .. } => Response::Verdict(Verdict::Allowed(Standing::Allowed)),
        Request::Details { .. } => Response::Details(DetailsPage::default()),
        Request::Mesh { .. } => Response::Mesh(Mesh::default()),
        Request::Latency { .. } => Response::Latency(LatencyPage::default()),
        Request::Usual { .. } => Response::Usual(BaselinePage::default()),
        Request::Events { .. } => Response::Events(EventsPage::default()),
        Request::Hosts { .. } => Response::Hosts(Vec::new()),
        Request::Members => Response::Members(Vec::new()),
        Request::Operate { .. } => Response::Done,
        other => return friendly(other),
    })
}

fn busy() -> Reaction {
    Reaction::Answer(Response::Failed(Failure { code: FailureCode::Busy, text: "overloaded".into() }))
}

/// The requests that a command sends to a healthy agent.
async fn requests_of(command: &[&str]) -> Vec<Request> {
    let (sender, sent) = std::sync::mpsc::channel();
    let agent = OnSocket::start(move |request: &Request| {
        sender.send(request.clone()).expect("the test receives");
        healthy(request)
    });
    let ended = breakerctl(&agent.path, command).await;
    assert_eq!((code(&ended), err(&ended).as_str()), (0, ""), "{command:?}");
    sent.try_iter().filter(|request| !matches!(request, Request::Introduce { .. })).collect()
}

#[tokio::test]
async fn view_fails_when_any_of_its_requests_fails() {
    for (command, parts) in [(&["status"][..], 5), (&["status", "a"], 6), (&["explain", "a"], 8), (&["members"], 2)] {
        let requests = requests_of(command).await;
        assert_eq!(requests.len(), parts, "{command:?}: {requests:?}");
        for failing in requests {
            let kind = discriminant(&failing);
            let agent = OnSocket::start(
                move |request: &Request| if discriminant(request) == kind { busy() } else { healthy(request) },
            );
            let ended = breakerctl(&agent.path, command).await;
            let is_shown = code(&ended) != 0 && out(&ended).is_empty() && err(&ended).contains("overloaded");
            assert!(is_shown, "{command:?} with a failing {failing:?}: {ended:?}");
        }
    }
}

#[tokio::test]
async fn views_work_with_the_oldest_agent() {
    let agent = OnSocket::start_at(unused_path(), Hello::Greeting(Greeting::Welcome { version: 6 }), healthy);
    for command in
        [&["status"][..], &["status", "a"], &["explain", "a"], &["members"], &["check", "a"], &["reset", "a"]]
    {
        let ended = breakerctl(&agent.path, command).await;
        assert_eq!((code(&ended), err(&ended).as_str()), (0, ""), "{command:?}");
    }
}

#[tokio::test]
async fn command_succeeds_with_a_warning_when_only_its_details_fail() {
    let agent = OnSocket::start(
        |request: &Request| if matches!(request, Request::Details { .. }) { busy() } else { healthy(request) },
    );
    for (verb, warning) in
        [("check", "cannot check the name"), ("force-open", "cannot confirm that the change is saved")]
    {
        let ended = breakerctl(&agent.path, &[verb, "a"]).await;
        assert!(code(&ended) == 0 && err(&ended).contains(warning), "{ended:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn status_reports_a_part_that_times_out() {
    let answer = |request: &Request| {
        if matches!(request, Request::Latency { .. }) { Reaction::Nothing } else { healthy(request) }
    };
    let (client, _requests) = in_memory(&Options::default(), WELCOME, answer);
    let status = client.queries().full_status(None, u32::MAX, WithPeers::No).await;
    assert!(matches!(status, Err(AskError::Late(_))), "{status:?}");
}
