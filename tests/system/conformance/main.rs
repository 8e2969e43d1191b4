//! The conformance suite: the same cases against each of the five client libraries and a real agent.
//!
//! Each language has a module. `pairs` combines features, `grpc` has the cases of the gRPC interceptors, and `examples`
//! runs the example programs. All need the built libraries.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

mod agent_loss;
mod application;
mod calls;
mod choosing;
mod closing;
mod events;
mod example_programs;
mod examples;
mod fallbacks;
mod grpc;
mod http;
mod in_flight;
mod local_breaker;
mod namespaces;
mod nesting;
mod pairs;
mod rate_limits;
mod reconnection;
mod recovery;
mod retries;
mod service;
mod slots;
mod waiting;
mod workers;
mod workload;

macro_rules! suite {
    ($($module:ident: $language:ident),*) => {$(
        mod $module {
            suite!($language;
                agent_loss::without_an_agent_calls_are_allowed_until_one_starts,
                agent_loss::a_hung_agent_blocks_no_call_and_its_rejection_expires,
                agent_loss::after_a_restart_calls_are_guarded_again,
                agent_loss::a_paused_application_keeps_its_rejections,
                agent_loss::outcomes_are_flushed_at_exit,
                agent_loss::the_calls_of_a_killed_application_are_released,
                calls::a_rejection_has_its_reason_and_when_to_retry,
                calls::a_caller_that_waits_for_the_retry_hint_is_allowed,
                calls::a_trip_reaches_a_client_that_reports_no_failure,
                calls::failures_between_successes_trip_nothing,
                calls::every_call_of_a_tight_loop_is_counted,
                calls::a_burst_of_first_calls_gets_past_no_rejection,
                calls::a_burst_keeps_to_the_limit_on_calls_in_flight,
                calls::a_burst_takes_only_the_probes_and_the_service_recovers,
                calls::calls_from_before_a_trip_do_not_count_after_it,
                calls::the_timeout_of_the_policy_applies,
                calls::a_tight_loop_of_failures_is_stopped_within_ten_calls,
                calls::a_drill_rejects_calls,
                calls::the_test_double_needs_no_agent,
                choosing::a_dead_instance_is_avoided_and_trips_nothing,
                choosing::a_forced_open_instance_is_never_chosen,
                choosing::an_ordered_list_leaves_only_a_failing_primary,
                choosing::without_an_agent_a_process_avoids_a_dead_instance,
                events::the_state_and_its_changes_need_no_call,
                events::an_idle_breaker_reads_half_open_once_a_probe_is_due,
                fallbacks::the_last_good_response_is_served_within_its_limits,
                fallbacks::a_negative_answer_evicts_its_entry,
                fallbacks::the_cache_answers_only_failures_of_the_service,
                fallbacks::the_cache_answers_errors_that_the_policy_lists,
                fallbacks::the_default_value_follows_reloads,
                http::statuses_count_as_the_table_says,
                http::a_call_ends_with_its_body_and_a_stream_with_its_headers,
                http::a_refused_connection_counts_for_its_host,
                http::only_streams_that_keep_breaking_early_trip,
                http::retry_after_sets_the_time_of_the_probe,
                http::an_ignored_status_counts_only_if_the_policy_lists_its_number,
                in_flight::a_total_hang_is_limited_before_any_call_fails,
                in_flight::only_calls_that_wait_for_the_service_are_in_flight,
                local_breaker::the_local_breaker_decides_only_while_no_agent_answers,
                local_breaker::the_local_breaker_allows_one_probe_after_each_wait,
                local_breaker::an_abandoned_call_counts_only_if_the_service_seems_to_hang,
                namespaces::a_namespace_separates_services_unless_they_are_shared,
                namespaces::an_invalid_namespace_is_logged_and_shares_nothing,
                nesting::nested_guards_count_once,
                nesting::nested_guards_share_a_slot,
                nesting::nested_guards_share_a_probe,
                nesting::a_trip_does_not_interrupt_a_transaction_but_ends_a_failing_loop,
                nesting::wrapped_errors_keep_their_meaning,
                reconnection::a_client_with_waiting_calls_shortens_its_pauses_between_connections,
                reconnection::waiting_calls_stop_leaving_when_the_agent_returns,
                recovery::only_healthy_services_recover_on_one_agent,
                recovery::healthy_services_recover_on_three_agents,
                rate_limits::calls_beyond_the_rate_limit_are_rejected_with_a_hint,
                rate_limits::parallel_first_calls_keep_to_the_rate_limit,
                rate_limits::waiting_calls_keep_to_the_rate_limit,
                rate_limits::nested_guards_are_charged_once_for_each_call,
                retries::retries_obey_the_outcome_the_wait_and_the_budget,
                retries::neither_a_probe_nor_a_rejection_is_retried,
                slots::an_outer_guard_keeps_its_slot,
                slots::an_outer_guard_keeps_its_slot_without_an_agent,
                slots::waiting_inner_calls_take_turns_ahead_of_other_outer_guards,
                slots::a_rollback_uses_the_slot_and_is_not_rejected,
                slots::a_rollback_never_runs_beside_a_parallel_inner_call,
                slots::a_killed_application_releases_the_slot_of_its_outer_guard,
                waiting::waiting_calls_are_shown_and_released_in_order,
                waiting::a_wait_that_runs_out_counts_as_one_rejection,
                waiting::waiting_calls_supply_the_probes,
                waiting::calls_wait_for_a_worker_and_for_a_slot,
                waiting::a_short_wait_lasts_through_a_pause,
                waiting::a_short_wait_holds_no_worker_in_a_hang,
                waiting::a_short_wait_ends_after_a_trip_by_timeouts,
                waiting::a_job_leaves_the_last_slot_to_another_process,
                waiting::waiting_calls_leave_gradually_without_an_agent,
                workers::hanging_services_leave_a_worker_for_others,
                workers::a_pool_that_a_drill_has_filled_rejects_in_its_name,
                workers::every_ending_of_a_call_frees_its_worker,
                workers::slowness_rejects_nothing_while_the_pool_has_room,
                workers::all_names_share_the_workers_of_their_service,
                workers::more_calls_than_workers_are_a_fan_out,
                workers::requests_with_parallel_calls_stop_at_the_share,
                workers::the_parallel_calls_of_a_request_hold_one_worker,
                workers::parallel_calls_to_a_locked_table_leave_connections_to_another,
                workers::slow_parallel_calls_beside_another_name_wait_for_their_first_answer,
                workers::a_burst_of_calls_that_answer_within_their_wait_loses_nothing,
                workers::a_new_process_starts_from_what_the_agent_knows,
                workers::without_a_size_calls_wait_through_a_pause,
                workers::without_a_size_calls_are_rejected_in_a_hang,
                workers::a_batch_may_fill_the_pool_but_request_scopes_may_not,
                workers::request_scopes_have_their_reserve_before_the_first_answer,
                workers::limits_and_modes_outlast_a_frozen_agent,
                workers::limits_and_modes_outlast_a_killed_agent,
                workers::the_reserve_outlasts_an_agent_that_had_forced_the_service_open,
                workers::a_valid_size_protects_a_process_that_never_reached_an_agent
            );
            suite!(@closing $language);
        }
    )*};
    // A Rust client has no `close`: it lives as long as its calls.
    (@closing Rust) => {};
    (@closing $language:ident) => {
        suite!($language;
            closing::closing_rejects_waiting_calls,
            closing::closing_rejects_a_call_whose_attempt_is_unanswered,
            closing::closing_sends_calls_that_only_the_reserve_holds
        );
    };
    ($language:ident; $($file:ident::$case:ident),*) => {$(
        #[test]
        fn $case() {
            super::$file::$case(super::application::Language::$language);
        }
    )*};
}

suite!(rust: Rust, python: Python, java: Java, node: Node, go: Go);
