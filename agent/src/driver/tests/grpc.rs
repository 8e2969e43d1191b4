//! gRPC's health and reflection services, which all servers share.

use super::*;

#[test]
fn standard_services_are_counted_and_trip_only_by_written_thresholds() {
    let health = "grpc.health.v1.Health";
    let cases = [
        ("{}", health, State::Closed),
        ("{}", "grpc.reflection.v1alpha.ServerReflection", State::Closed),
        ("{}", "staging*grpc.health.v1.Health/Check", State::Closed),
        ("{}", "grpc.testing.TestService", State::Open),
        ("circuit_breaker: {recovery_timeout: 5s}", health, State::Closed),
        ("services: {'staging**': {circuit_breaker: {timeout: 5s}}}", "staging*grpc.health.v1.Health", State::Closed),
        (
            "services: {'staging**': {circuit_breaker: {failure_threshold: 5}}}",
            "staging*grpc.health.v1.Health",
            State::Open,
        ),
        ("services: {grpc.health.v1.Health: {circuit_breaker: {timeout: 5s}}}", health, State::Closed),
        (
            "services: {grpc.health.v1.Health: {circuit_breaker: {failure_criteria: {error_rate: 50%}}}}",
            health,
            State::Open,
        ),
        ("circuit_breaker: {failure_threshold: 10}", health, State::Open),
    ];
    for (config, name, state) in cases {
        let mut fixture = Fixture::with(config);
        let mut client = fixture.connect(None);
        fixture
            .ask(&mut client, Request::ReportBatch { entries: vec![entry(name, CallReport::failure("grpc_14"), 50)] });
        let status = fixture.service(&mut client, name);
        assert_eq!(status.state, state, "{name} under {config}");
        assert!(state == State::Open || status.window.failed == 50, "{name} under {config}");
    }
}
