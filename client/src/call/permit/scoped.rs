//! A permit's link to its request scope.

use super::{Permit, PermitKind};
use crate::request::RequestScope;

impl Permit<'_> {
    /// Attaches the scope that records the call's success.
    pub(crate) fn in_request(self, scope: RequestScope) -> Permit<'static> {
        let mut permit = self.into_owned();
        if let PermitKind::Boxed(boxed) = &mut permit.0
            && let Some(boxed) = boxed.get_mut()
        {
            boxed.request = Some(scope);
        }
        permit
    }

    /// Detaches the scope, because an inner guard has recorded the answer at its true time.
    pub(crate) fn leave_request(&mut self) {
        if let PermitKind::Boxed(boxed) = &mut self.0
            && let Some(boxed) = boxed.get_mut()
        {
            boxed.request = None;
        }
    }

    #[cfg(feature = "tower")]
    pub(crate) fn request(&self) -> Option<&RequestScope> {
        let PermitKind::Boxed(boxed) = &self.0 else { return None };
        boxed.get()?.request.as_ref()
    }
}
