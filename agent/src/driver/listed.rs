//! What is known of services, told of one or page by page.

use breaker_client::wire::{FRAME_MAX, Failure};
use serde::Serialize;

use super::status::PAGE_RESERVE;
use super::words::page;
use super::{Driver, answers};
use crate::core::name::ServiceName;

/// Of which services something is wanted: of one, or of at most so many after another.
pub(super) struct Selection<'a> {
    pub(super) service: Option<&'a str>,
    pub(super) after: Option<&'a str>,
    pub(super) limit: u32,
}

impl Driver {
    /// What there is to say of services, as much as fits in a frame, and where the next page begins.
    pub(super) fn known_of<T: Serialize>(
        &self,
        Selection { service, after, limit }: Selection<'_>,
        known: impl Fn(&ServiceName) -> Option<T>,
        name: impl Fn(&T) -> &String,
    ) -> Result<(Vec<T>, Option<String>), Failure> {
        let limit = answers::page_limit(limit)?;
        if let Some(service) = service {
            return Ok((known(&answers::name(service)?).into_iter().collect(), None));
        }
        let after = after.map(answers::name).transpose()?;
        let all = self.registry.services().views_after(after.as_ref()).filter_map(|view| known(&view.name));
        let (services, has_more) = page(all, FRAME_MAX - PAGE_RESERVE, limit);
        let next = services.last().filter(|_| has_more).map(|last| name(last).clone());
        Ok((services, next))
    }
}
