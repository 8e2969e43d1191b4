//! Whatever condition a host reports, all reading commands give the same verdict.

use std::time::SystemTime;

use breaker_client::AskError;
use breaker_client::queries::{Queries, Source};
use breaker_client::views::{HostVerdict, Verdict};

use super::*;
use crate::history::host_report::{Condition, ReportPage};
use crate::mail::ViewMail;
use crate::runner::Runner;
use crate::views::Views;

struct Host {
    mailbox: mpsc::Sender<Mail>,
    views: Views,
}

impl Host {
    /// A host that reports `condition`, although its breaker's status shows nothing of it.
    fn reporting(condition: Condition) -> Self {
        let [mut fixture, mut tripped] = [Fixture::new(), Fixture::new()];
        let [mut client, mut other] = [&mut fixture, &mut tripped].map(|fixture| fixture.connect(Some(USER)));
        fixture.granted(&mut client, S);
        tripped.trip(&mut other, S);
        let mut report = tripped.reported();
        report.trouble.as_mut().unwrap().condition = condition;
        let page = ReportPage { services: vec![report], ..ReportPage::default() };
        let (mailbox, mut mails) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Some(mail) = mails.recv().await {
                match mail {
                    Mail::View(ViewMail::Page { answer, .. }) => answer.send(page.clone()).unwrap(),
                    mail => fixture.driver.apply(fixture.now, mail),
                }
            }
        });
        Self { views: Views::new(&mailbox, Runner::Inline), mailbox }
    }
}

impl Source for &Host {
    async fn send(&self, request: Request) -> Result<Response, AskError> {
        let (answer, answered) = tokio::sync::oneshot::channel();
        self.mailbox.send(Mail::Question { uid: Some(USER), service: None, request, answer }).await.unwrap();
        Ok(answered.await.unwrap())
    }

    async fn verdicts(&self, service: Option<&str>) -> Result<Vec<HostVerdict>, AskError> {
        self.views.verdicts(service).await.map_err(AskError::Failed)
    }
}

/// Enumerates the conditions, so that a new one must be added here.
fn next(condition: &Condition) -> Option<Condition> {
    Some(match condition {
        Condition::Open => Condition::AncestorOpen("shop".into()),
        Condition::AncestorOpen(_) => Condition::Ramping,
        Condition::Ramping => Condition::Failing,
        Condition::Failing => Condition::Tolerated,
        Condition::Tolerated => Condition::Slow,
        Condition::Slow => Condition::Hanging(8),
        Condition::Hanging(_) => Condition::Saturated,
        Condition::Saturated => Condition::Overridden(None),
        Condition::Overridden(_) => Condition::Drill("30% of calls fail".into()),
        Condition::Drill(_) => return None,
    })
}

#[tokio::test(start_paused = true)]
async fn every_condition_has_one_verdict_in_every_answer() {
    for condition in std::iter::successors(Some(Condition::Open), next) {
        let host = Host::reporting(condition.clone());
        let expected = HostVerdict::from(host.views.service(S).await.unwrap().summary);
        assert_ne!(expected.verdict, Verdict::Healthy, "{condition:?}");
        assert_eq!(expected, host.views.services(String::new(), 1).await.unwrap().services.remove(0).into());

        let all = Queries(&host).full_status(None, 1, WithPeers::No).await.unwrap();
        let explanation = Queries(&host).explanation(S).await.unwrap();
        let explained = serde_json::to_value(explanation.document(&[], SystemTime::UNIX_EPOCH)).unwrap();
        let mut answers = vec![(explanation.sentences("").remove(0), explained)];
        for status in [&all, &explanation.status] {
            let headline = status.summary(&status.page.services[0], "").headline().unwrap();
            answers.push((headline, serde_json::to_value(&status.document().services[0]).unwrap()));
        }
        for (text, document) in answers {
            let parts = [expected.verdict.as_str(), expected.cause.as_deref().unwrap()];
            assert!(parts.iter().all(|part| text.contains(part)), "{condition:?}: {text}");
            assert_eq!(document["health"], serde_json::to_value(&expected).unwrap(), "{condition:?}");
        }
    }
}
