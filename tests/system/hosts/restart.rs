//! A host is killed during an outage and comes back: it joins the cluster trip without a failed call of its own.

use crate::scenarios::host_restarted_in_an_outage_rejects_again_without_a_failed_call;

on_each_ground!(host_restarted_in_an_outage_rejects_again_without_a_failed_call);
