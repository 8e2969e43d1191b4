static_resources:
  listeners:
  - address: {socket_address: {address: 127.0.0.1, port_value: 10000}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: guarded
          route_config:
            virtual_hosts:
            - {name: all, domains: ["*"], routes: [{match: {prefix: /}, route: {cluster: payments}}]}
          http_filters:
          - name: envoy.filters.http.ext_authz
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
              failure_mode_allow: true            # whatever is wrong with the agent, the call goes
              http_service:
                server_uri: {uri: http://breakerd, cluster: breakerd, timeout: 0.1s}
                path_override: /v1/proxies/envoy/acquire
                authorization_request: {headers_to_add: [{key: x-breaker-service, value: "%UPSTREAM_CLUSTER%"}]}
                authorization_response: {allowed_upstream_headers: {patterns: [{exact: x-breaker-permit}]}}
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
              upstream_log:                       # all attempts, once a second
              - name: breakerd
                filter: {header_filter: {header: {name: x-breaker-permit, present_match: false}}}
                typed_config:
                  "@type": type.googleapis.com/envoy.extensions.access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig
                  http_service: &breakerd
                    http_uri: {uri: http://breakerd/v1/proxies/envoy/log, cluster: breakerd, timeout: 1s}
                  body: &line
                    string_value: "%UPSTREAM_CLUSTER%|%REQ(x-breaker-permit)%|%UPSTREAM_HOST%|%RESPONSE_CODE%|\
                      %GRPC_STATUS_NUMBER%|%RESPONSE_FLAGS%|%RESPONSE_DURATION%|%DURATION%"
          access_log:                             # calls with a permit, at once
          - name: breakerd
            filter: {header_filter: {header: {name: x-breaker-permit, present_match: true}}}
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig
              http_service: *breakerd
              buffer_size_bytes: 0
              body: *line
  clusters:
  - name: payments
    load_assignment:
      cluster_name: payments
      endpoints:
      - lb_endpoints:
        - endpoint:
            address: {socket_address: {address: 10.0.0.5, port_value: 8080}}
            health_check_config: &agent {address: {pipe: {path: /run/breakerd/http.sock}}}
        - endpoint:
            address: {socket_address: {address: 10.0.0.6, port_value: 8080}}
            health_check_config: *agent
    health_checks:
    - timeout: 0.5s
      interval: 0.5s
      no_traffic_interval: 0.5s
      unhealthy_threshold: 1
      healthy_threshold: 1
      http_health_check:
        path: /v1/proxies/envoy/health
        request_headers_to_add: [{header: {key: x-breaker-service, value: "payments/%UPSTREAM_HOST%"}}]
  - name: breakerd
    load_assignment:
      cluster_name: breakerd
      endpoints: [{lb_endpoints: [{endpoint: {address: {pipe: {path: /run/breakerd/http.sock}}}}]}]
    common_lb_config: {healthy_panic_threshold: {value: 0}}   # an agent that hangs is left out for a second
    outlier_detection: {consecutive_5xx: 3, interval: 1s, base_ejection_time: 1s, max_ejection_time: 1s, max_ejection_percent: 100}
