//! Converts the names in reports that travel in their form for peers: the subject of a history, and the services of a region.

use crate::core::name::{ServiceName, for_peers};
use crate::history::host_report::{Question, ReportMessage, Scope};

pub(crate) fn outgoing(mut message: ReportMessage) -> ReportMessage {
    if let Some(service) = history_subject(&mut message) {
        *service = for_peers(service).into_owned();
    }
    message
}

pub(crate) fn incoming(mut message: Box<ReportMessage>) -> Box<ReportMessage> {
    history_subject(&mut message).into_iter().for_each(restore);
    if let ReportMessage::Answer { page, .. } = &mut *message {
        page.pools.iter_mut().flat_map(|pool| &mut pool.services).for_each(|of| restore(&mut of.service));
    }
    message
}

fn history_subject(message: &mut ReportMessage) -> Option<&mut String> {
    match message {
        ReportMessage::Question { question: Question { scope: Scope::History { service, .. }, .. }, .. } => {
            service.as_mut()
        }
        ReportMessage::Question { .. } | ReportMessage::Answer { .. } => None,
    }
}

fn restore(name: &mut String) {
    if let Ok(full) = ServiceName::from_peer(name) {
        *name = full.to_string();
    }
}
