//! The names under which others call this process.

use std::sync::{PoisonError, RwLock};

use crate::name;
use crate::wire::waiting::SERVED_MAX;

/// The list only grows, so a connection needs to remember only how many it has sent.
#[derive(Debug, Default)]
pub(crate) struct ServedNames(RwLock<Vec<String>>);

impl ServedNames {
    pub(crate) fn add(&self, service: &str) {
        let accepts = |names: &[String]| names.len() < SERVED_MAX && names.iter().all(|name| name != service);
        if !accepts(&self.0.read().unwrap_or_else(PoisonError::into_inner)) || name::fault(service).is_some() {
            return;
        }
        let mut names = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if accepts(&names) {
            names.push(service.to_owned());
        }
    }

    pub(crate) fn after(&self, sent: usize) -> Vec<String> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)[sent..].to_vec()
    }
}
