//! Adapts the names in reports to peers without namespaces, which know a full name only in its form for peers.

use crate::core::name::{ServiceName, for_peers, is_for_peers};
use crate::history::host_report::{Question, ReportMessage, Scope};

/// Such a peer gives no history for a name that it cannot read, and would count as missing.
pub(crate) fn outgoing(mut message: ReportMessage) -> ReportMessage {
    if let Some(service) = history_subject(&mut message) {
        *service = for_peers(service).into_owned();
    }
    message
}

/// Such a peer tracks a full name only for an override, which affects none of its callers. That is left out.
pub(crate) fn incoming(mut message: Box<ReportMessage>) -> Box<ReportMessage> {
    history_subject(&mut message).into_iter().for_each(restore);
    if let ReportMessage::Answer { page, .. } = &mut *message {
        page.services.retain(|of| !is_for_peers(&of.service));
        page.pools.iter_mut().flat_map(|pool| &mut pool.services).for_each(|of| restore(&mut of.service));
        if let Some(history) = &mut page.history {
            history.services.retain(|of| !is_for_peers(&of.service));
            history.incidents.retain(|of| !is_for_peers(&of.service));
        }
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
