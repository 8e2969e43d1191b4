node: {id: web-07, cluster: web}                  # any values; runtime discovery requires them
layered_runtime:
  layers:
  - name: breakerd                                # tells Envoy when to ask
    rtds_layer:
      name: breakerd
      rtds_config:
        initial_fetch_timeout: 0.1s
        api_config_source: {api_type: REST, cluster_names: [breakerd], refresh_delay: 0.25s, request_timeout: 60s}
  - {name: admin, admin_layer: {}}                # Envoy's default layer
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
          - name: breakerd                        # after your own filters
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
              stat_prefix: breakerd
              failure_mode_allow: true            # a call is forwarded if the agent fails
              filter_enabled: {runtime_key: breakerd.ask, default_value: {numerator: 100}}
              http_service:
                server_uri: {uri: http://breakerd, cluster: breakerd, timeout: 0.1s}
                path_override: /v1/proxies/envoy/acquire
                authorization_request: {headers_to_add: [{key: x-breaker-service, value: "%UPSTREAM_CLUSTER_RAW%"}]}
                authorization_response: {allowed_upstream_headers: {patterns: [{exact: x-breaker-permit}]}}
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
              upstream_log_options: {upstream_log_flush_interval: 1s}
              upstream_log:                       # all attempts, and young streams
              - name: breakerd
                filter:
                  or_filter:
                    filters:
                    - log_type_filter: {types: [UpstreamEnd]}
                    - duration_filter: {comparison: {op: LE, value: {default_value: 12000, runtime_key: breakerd.young}}}
                typed_config:
                  "@type": type.googleapis.com/envoy.extensions.access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig
                  http_service: &breakerd
                    http_uri: {uri: http://breakerd/v1/proxies/envoy/log, cluster: breakerd, timeout: 1s}
                  buffer_flush_interval: 0.25s
                  buffer_size_bytes: 49152
                  disable_builtin_labels: true
                  body: &line
                    string_value: "%ACCESS_LOG_TYPE%\n%UPSTREAM_CLUSTER_RAW%\n%REQ(x-breaker-permit)%\n%UPSTREAM_HOST%\n\
                      %RESPONSE_CODE%\n%TRAILER(grpc-status)%%RESP(grpc-status)%\n%RESPONSE_FLAGS%\n\
                      %RESPONSE_CODE_DETAILS%\n%RESPONSE_DURATION%\n%DURATION%\n%RESP(retry-after)%\n\
                      %REQ(upgrade):16%%REQ(accept):64%\t%REQUEST_TX_DURATION%\t%UPSTREAM_WIRE_BYTES_SENT%\t\
                      %CONNECTION_ID%.%REQ(x-request-id):36%\t%REQ(content-type):16%\t\
                      %COMMON_DURATION(US_TX_BEG:US_TX_END:ms)%"
          access_log:                             # calls with a permit, and calls that were cut short
          - name: breakerd
            filter:
              or_filter:
                filters:
                - header_filter: {header: {name: x-breaker-permit, present_match: true}}
                - response_flag_filter: {flags: [UT, SI, DT, DC, DR]}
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
    health_checks:                                # optional, see "Instances"
    - timeout: 0.5s
      interval: 0.5s
      no_traffic_interval: 0.5s
      unhealthy_threshold: 4294967295             # only the agent's 503 ejects, not its absence
      healthy_threshold: 1
      transport_socket_match_criteria: {breakerd: true}
      http_health_check:
        path: /v1/proxies/envoy/health
        request_headers_to_add: [{header: {key: x-breaker-service, value: "payments/%UPSTREAM_HOST%"}}]
    ignore_health_on_host_removal: true           # an endpoint that leaves discovery gets no more calls
    # If the cluster has outlier detection, add this key, or the check ends its ejections:
    # outlier_detection: {successful_active_health_check_uneject_host: false}
    transport_socket_matches:                     # the health check does not use the cluster's TLS
    - name: breakerd
      match: {breakerd: true}
      transport_socket: {name: raw, typed_config: {"@type": type.googleapis.com/envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer}}
  - name: breakerd
    load_assignment:
      cluster_name: breakerd
      endpoints: [{lb_endpoints: [{endpoint: {address: {pipe: {path: /run/breakerd/http.sock}}}}]}]
    common_lb_config: {healthy_panic_threshold: {value: 0}}   # an agent that hangs is skipped for a second
    outlier_detection: {consecutive_5xx: 3, interval: 1s, base_ejection_time: 1s, max_ejection_time: 1s, max_ejection_percent: 100}
