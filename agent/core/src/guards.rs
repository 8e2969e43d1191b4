//! Which protections of the cluster's judgement and of recovery are on.
//!
//! All are on in every real agent, and no configuration can change that. The simulator switches them off one by one and
//! must then see the damage, which proves two things at once: that the guard is needed, and that the simulator would
//! notice if it broke.

macro_rules! guards {
    ($($(#[$meaning:meta])* $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct Guards {
            $($(#[$meaning])* pub $name: bool,)*
        }

        impl Guards {
            pub const ON: Self = Self { $($name: true,)* };

            pub const NAMES: &[&str] = &[$(stringify!($name),)*];

            pub fn named(&mut self, name: &str) -> Option<&mut bool> {
                match name {
                    $(stringify!($name) => Some(&mut self.$name),)*
                    _ => None,
                }
            }
        }
    };
}

guards! {
    /// An opening needs a quorum of failing hosts.
    quorum,
    /// Failures must pass the threshold by a margin that grows with the root of the calls.
    margin,
    /// A heard caller that is silent counts as good calls.
    silence,
    /// A host whose own calls go well joins nothing.
    first_hand,
    /// A host that fails where others do not is excluded.
    sick_host,
    /// A host adopts the opening that enough peers are in.
    adoption,
    /// A number once left is not entered again.
    reentry,
    /// Alerts are pushed at once, without waiting for a gossip round.
    alerts,
    /// Probes are a budget of the whole cluster, claimed one by one.
    probe_budget,
    /// While probes end without a verdict, more calls are admitted at once.
    fresh_evidence,
    /// Each host of an opening gets probes, and leaves if they succeed.
    own_probes,
    /// A call that takes too long counts before it ends.
    early_signal,
    /// A ramp limits the calls in flight in proportion to its level.
    outstanding,
}

impl Default for Guards {
    fn default() -> Self {
        Self::ON
    }
}
