//! A hostile peer that has the key and builds chitchat's messages by hand.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{ChitchatId, Serializable};

use super::cluster::Agent;
use super::fabric::Fabric;
use crate::seal::keyring::Keyring;
use crate::seal::{Plane, SealedTransport};

pub(super) struct Insider(SealedTransport);

impl Insider {
    pub(super) fn new(fabric: &Fabric, keyring: Keyring) -> Self {
        let socket = fabric.bind(SocketAddr::from(([127, 0, 0, 1], 66)));
        Self(SealedTransport::new(socket, Some(keyring), [66; 32], Arc::default()))
    }

    /// Sends a message of chitchat's and answers hellos for a while.
    pub(super) async fn send(&self, to: &Agent, message: &[u8]) {
        self.send_on(Plane::State, to, &[&[0], message].concat()).await;
    }

    /// Sends a message of chitchat's and returns the compressed answer.
    pub(super) async fn exchange(&self, to: &Agent, message: &[u8]) -> Vec<u8> {
        self.0.send(Plane::State, to.address, &[&[0], message].concat()).await.unwrap();
        tokio::time::timeout(Duration::from_secs(1), self.0.receive()).await.unwrap().message
    }

    /// Sends bytes on a plane and answers hellos for a while.
    pub(super) async fn send_on(&self, plane: Plane, to: &Agent, message: &[u8]) {
        self.0.send(plane, to.address, message).await.unwrap();
        let answering = async {
            loop {
                self.0.receive().await;
            }
        };
        let _: Result<(), _> = tokio::time::timeout(Duration::from_millis(400), answering).await;
    }
}

/// A chitchat SYN that names incarnations of twenty characters each.
pub(super) fn syn(incarnations: Range<u16>) -> Vec<u8> {
    let address = SocketAddr::from(([127, 0, 0, 1], 6_666));
    syn_of(incarnations.map(|number| ChitchatId::new(format!("{number:020}"), 1, address)), 1)
}

/// A chitchat SYN that names incarnations without state.
pub(super) fn syn_of(ids: impl ExactSizeIterator<Item = ChitchatId>, heartbeat: u64) -> Vec<u8> {
    let mut message = 45_139_u16.to_le_bytes().to_vec();
    message.extend([0, 0]);
    message.extend(u16::try_from(ids.len()).unwrap().to_le_bytes());
    for id in ids {
        id.serialize(&mut message);
        message.extend([heartbeat, 0, 0].into_iter().flat_map(u64::to_le_bytes));
    }
    "test".serialize(&mut message);
    message
}
