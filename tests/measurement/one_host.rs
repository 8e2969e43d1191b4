//! How long the scenarios of one host take, and whether the default deadline suffices for a busy application.

use std::time::Duration;

use breaker_client::Options;
use breaker_tests::harness::Timing;

use self::scenarios::bursts::{self, Load};
use self::scenarios::{agent_loss, commands, neighbours, shutdown};

#[path = "../system/one_host/scenarios"]
mod scenarios {
    pub(crate) mod agent_loss;
    pub(crate) mod bursts;
    pub(crate) mod commands;
    pub(crate) mod neighbours;
    pub(crate) mod shutdown;
}

/// A burst keeps the runtime busy for far longer than the deadline.
fn busy() -> Load {
    Load { deadline: Options::default().deadline, work: Duration::from_micros(100) }
}

#[test]
fn client_that_does_not_read_is_disconnected_and_blocks_no_other() {
    Timing::assert_all(neighbours::client_that_does_not_read_is_disconnected_and_blocks_no_other());
}

#[test]
fn many_services_are_read_without_keeping_a_call_waiting() {
    Timing::assert_all(neighbours::many_services_are_read_without_keeping_a_call_waiting());
}

#[test]
fn a_signal_ends_it_well_whoever_is_connected() {
    Timing::assert_all(shutdown::a_signal_ends_it_well_whoever_is_connected());
}

#[test]
fn requests_in_flight_at_shutdown_get_complete_answers() {
    Timing::assert_all(shutdown::requests_in_flight_at_shutdown_get_complete_answers());
}

#[test]
fn an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped() {
    Timing::assert_all(shutdown::an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped());
}

#[test]
fn a_stream_ends_with_its_agent_and_does_not_keep_it() {
    Timing::assert_all(shutdown::a_stream_ends_with_its_agent_and_does_not_keep_it());
}

#[test]
fn an_agent_killed_and_back_again_costs_no_call() {
    Timing::assert_all(agent_loss::an_agent_killed_and_back_again_costs_no_call());
}

#[test]
fn an_agent_that_does_not_answer_costs_the_deadline_and_no_more() {
    Timing::assert_all(agent_loss::an_agent_that_does_not_answer_costs_the_deadline_and_no_more());
}

#[test]
fn an_agent_killed_in_the_middle_of_a_million_calls_costs_none_of_them() {
    Timing::assert_all(agent_loss::an_agent_killed_in_the_middle_of_a_million_calls_costs_none_of_them());
}

#[test]
fn calls_become_unguarded_while_the_agent_is_stopped() {
    Timing::assert_all(agent_loss::calls_become_unguarded_while_the_agent_is_stopped());
}

#[test]
fn killed_client_releases_its_permit() {
    Timing::assert_all(commands::killed_client_releases_its_permit());
}

#[test]
fn without_an_agent_run_warns_and_runs_and_everything_else_says_so() {
    Timing::assert_all(commands::without_an_agent_run_warns_and_runs_and_everything_else_says_so());
}

#[test]
fn a_stopped_agent_costs_the_command_line_its_deadline_and_no_more() {
    Timing::assert_all(commands::a_stopped_agent_costs_the_command_line_its_deadline_and_no_more());
}

#[test]
fn real_service_gets_no_excess_calls_during_outage_and_recovery() {
    Timing::assert_all(commands::real_service_gets_no_excess_calls_during_outage_and_recovery(
        Duration::from_secs(5),
        |_| (),
    ));
}

#[test]
fn the_first_burst_of_a_process_does_not_pass_an_override() {
    bursts::the_first_burst_of_a_process_does_not_pass_an_override(busy());
}

#[test]
fn bursts_fill_a_cap_exactly_and_free_it_again() {
    bursts::bursts_fill_a_cap_exactly_and_free_it_again(busy());
}

#[test]
fn more_permits_than_the_queue_holds_are_all_returned() {
    bursts::more_permits_than_the_queue_holds_are_all_returned(busy());
}

#[test]
fn only_a_possible_probe_asks_the_agent() {
    bursts::only_a_possible_probe_asks_the_agent(busy());
}

#[test]
fn threads_keep_a_cap() {
    bursts::threads_keep_a_cap(busy());
}
