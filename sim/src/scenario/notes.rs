//! Finds the settings of a valid scenario that have no effect, or not the intended one.

use breaker_agent::core::name::ServiceName;

use crate::describe::list;
use crate::plan::Scenario;
use crate::world::kinds;

/// Returns a sentence for each kind of such settings.
pub fn notes(scenario: &Scenario) -> Vec<String> {
    let removed =
        scenario.retired_rules.iter().map(|rule| format!("guards.{rule} has no effect: this guard has been removed"));
    let services: Vec<_> = scenario.services.keys().filter_map(|name| ServiceName::parse(name).ok()).collect();
    let unused = scenario.agent.unused_keys(&services);
    let unused = (!unused.is_empty()).then(|| {
        let known = list(&scenario.named_services());
        format!("warning: the policy for {} matches no service of the scenario, which has {known}", list(&unused))
    });
    let names_where = |is_so: &dyn Fn(&ServiceName) -> bool| {
        let mut names: Vec<_> =
            services.iter().filter(|name| is_so(name)).map(|name| scenario.named_service(name.as_str())).collect();
        names.dedup();
        (!names.is_empty()).then(|| list(&names))
    };
    let uncounted = names_where(&|service| !counts_an_error(scenario, service)).map(|names| {
        format!(
            "warning: the policy counts none of the errors of {names}. Set the service's failure_kind to a kind that its \
             callers report; the default is {}",
            kinds::ERRORS.join(", ")
        )
    });
    let rejected = names_where(&|service| !scenario.agent.admits(service))
        .map(|names| format!("warning: all calls to {names} are rejected, because unknown_services is refuse"));
    removed.chain(unused).chain(uncounted).chain(rejected).collect()
}

fn counts_an_error(scenario: &Scenario, service: &ServiceName) -> bool {
    let (policy, kind) = (scenario.agent.policy_of(service), scenario.failure_kinds.get(service.as_str()));
    kinds::errors_of(kind.map(String::as_str)).iter().any(|kind| kinds::is_counted(&policy, kind))
}
