//! Gathering a status: a part that fails is an error.

use std::mem::discriminant;

use breaker_client::wire::{
    BaselinePage, DetailsPage, DrillReport, DrillState, EventsPage, Failure, FailureCode, Faults, Greeting,
    LatencyPage, Mesh, Request, Response, ServiceBaseline, Standing, Verdict, WithPeers,
};
use breaker_client::{AskError, Options};

use crate::breakerctl::{breakerctl, code, err, out, page};
use crate::fake::{Hello, OnSocket, PATIENCE, Reaction, WELCOME, friendly, in_memory, unused_path};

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
        Request::Drills => Response::Drills(Vec::new()),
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
    for (command, parts) in [(&["status"][..], 6), (&["status", "a"], 7), (&["explain", "a"], 9), (&["members"], 3)] {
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
async fn every_verb_says_that_an_old_agent_must_be_upgraded() {
    // It would answer views and commands, as old agents do.
    let hello = Hello::Greeting(Greeting::NoCommonVersion { agent_max: 21 });
    let agent = OnSocket::start_at(unused_path(), hello, healthy);
    for command in
        ["status", "status --cluster", "top", "explain a", "history", "incidents", "check a", "reset a", "watch"]
    {
        let ended = breakerctl(&agent.path, &command.split(' ').collect::<Vec<_>>()).await;
        assert_eq!((code(&ended), out(&ended).as_str()), (1, ""), "{command}");
        let expected = "the agent is too old: it speaks protocol version 21, and this client needs 22; \
                        upgrade breakerd to 0.2.5 or later\n";
        assert!(err(&ended).ends_with(expected), "{command}: {}", err(&ended));
    }
}

#[tokio::test(start_paused = true)]
async fn an_explanation_has_the_fields_that_0_2_5_requires() {
    let (client, _requests) = in_memory(&Options::with_deadline(PATIENCE), WELCOME, healthy);
    let explanation = serde_json::to_value(client.queries().explanation("a").await.unwrap()).unwrap();
    assert_eq!(explanation["status"]["incidents"], serde_json::json!([]));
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

#[tokio::test]
async fn views_name_a_running_drill_and_no_finished_one() {
    for (state, is_named) in [(DrillState::Failing, true), (DrillState::Recovering, true), (DrillState::Over, false)] {
        let drill = DrillReport {
            number: 1,
            service: "a".into(),
            started_on: "web-2".into(),
            uid: Some(0),
            faults: Faults { fail_ppm: 300_000, delay_ms: 0, hosts_ppm: 100_000, for_ms: 20_000 },
            ago_ms: 5_000,
            state,
            drilled: 2,
            hosts: Vec::new(),
        };
        let agent = OnSocket::start(move |request: &Request| match request {
            Request::Drills => Reaction::Answer(Response::Drills(vec![drill.clone()])),
            other => healthy(other),
        });
        for (command, expected) in [
            (&["status"][..], "A drill is running on a: 30% of calls fail on 2 hosts for 20s."),
            (&["status", "a"], "Started by root on web-2 5s ago"),
            (&["explain", "a"], "A drill is running on a"),
            (&["status"], "drill running"),
            (&["status", "--format", "json"], "\"drill\":{"),
        ] {
            let shown = out(&breakerctl(&agent.path, command).await);
            assert_eq!(shown.contains(expected), is_named, "{command:?}: {shown}");
        }
    }
}

#[tokio::test]
async fn deploy_warns_unless_the_service_has_a_baseline() {
    for failing_ppm in [None, Some(1_000)] {
        let agent = OnSocket::start(move |request: &Request| match request {
            Request::Usual { .. } => {
                let services = vec![ServiceBaseline { service: "a".into(), failing_ppm, exceeded: None, deploy: None }];
                Reaction::Answer(Response::Usual(BaselinePage { services, next: None }))
            }
            other => healthy(other),
        });
        let ended = breakerctl(&agent.path, &["deploy", "a", "--here"]).await;
        assert_eq!(
            (code(&ended), err(&ended).contains("detection: adaptive")),
            (0, failing_ppm.is_none()),
            "{ended:?}"
        );
    }
}
