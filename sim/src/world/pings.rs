//! Health checks of simulated services, answered at once from the ground truth.

use std::time::Duration;

use breaker_agent::core::name::ServiceName;

use super::World;
use super::facts::WorldEvent;
use super::truth::{JudgedBy, Viewpoint, Window};

impl World {
    /// A host's agent pings a service.
    ///
    /// # Errors
    /// If the service is unhealthy or unreachable.
    pub fn ping(&self, host: usize, at: Duration, service: &ServiceName) -> Result<(), String> {
        let mut state = self.lock();
        let facts = &state.facts;
        let path = facts.roster.find(service.as_str()).ok_or("unknown service")?;
        let window = Window::moment(at);
        let is_cut = facts.truth.is_cut(&facts.roster, host, path, window);
        let is_made_to_fail = facts.truth.is_made_to_fail(&facts.roster, host, path, window);
        let is_unwell = facts.truth.is_unwell(&facts.roster, path, Viewpoint { by: JudgedBy::Pooled, window });
        state.happened(at, &WorldEvent::Pinged { host, path });
        if is_cut || is_made_to_fail || is_unwell {
            state.experience_failed_check(at, host, path);
            return Err("no response".to_owned());
        }
        Ok(())
    }
}
