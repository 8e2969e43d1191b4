"""Configures a host's Envoy, with least-request balancing and outlier detection."""

from troubles import LATENCY, TIMEOUT, Ports

TYPES = "type.googleapis.com/envoy.extensions.filters"
OUTLIER_DETECTION = {
    # The default of 10 % would never eject one of six instances.
    "envoy": {"max_ejection_percent": 50},
    # By default, rates need 50 or 100 calls to an instance within 10 s, and a host makes about eight.
    "envoy-tuned": {
        "max_ejection_percent": 50,
        "consecutive_5xx": 2,
        "success_rate_minimum_hosts": 3,
        "success_rate_request_volume": 5,
        "enforcing_failure_percentage": 100,
        "failure_percentage_threshold": 15,
        "failure_percentage_minimum_hosts": 3,
        "failure_percentage_request_volume": 5,
    },
}
PREVIOUS_HOSTS = "type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate"
SECOND_ATTEMPT: dict[str, object] = {
    "retry_policy": {
        "retry_on": "5xx",
        "num_retries": 1,
        "per_try_timeout": f"{2.2 * LATENCY:.2f}s",  # About when breakerd takes a call for late.
        "retry_back_off": {"base_interval": "0.001s"},
        "retry_host_predicate": [{"name": "another", "typed_config": {"@type": PREVIOUS_HOSTS}}],
        "host_selection_retry_max_attempts": 5,
    },
    "hedge_policy": {"hedge_on_per_try_timeout": True},
}


def bootstrap(listeners: Ports, instances: Ports, repeatable: bool) -> object:
    resources = {
        "listeners": [listener("-".join(copy), port, repeatable) for copy, (port,) in listeners.items()],
        "clusters": [cluster("-".join(copy), instances[copy], OUTLIER_DETECTION[copy[1]]) for copy in listeners],
    }
    return {"static_resources": resources}


def listener(name: str, port: int, repeatable: bool) -> object:
    # Envoy must time out before its caller does, or it would not count a hang as a failure.
    action = {"cluster": name, "timeout": f"{TIMEOUT - 0.1}s", **(SECOND_ATTEMPT if repeatable else {})}
    route = {"match": {"prefix": "/"}, "route": action}
    http = {
        "@type": f"{TYPES}.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": name,
        "route_config": {"virtual_hosts": [{"name": name, "domains": ["*"], "routes": [route]}]},
        "http_filters": [{"name": "router", "typed_config": {"@type": f"{TYPES}.http.router.v3.Router"}}],
    }
    return {"address": address(port), "filter_chains": [{"filters": [{"name": "http", "typed_config": http}]}]}


def cluster(name: str, ports: list[int], outlier_detection: object) -> object:
    endpoints = [{"endpoint": {"address": address(port)}} for port in ports]
    return {
        "name": name,
        "lb_policy": "LEAST_REQUEST",
        "outlier_detection": outlier_detection,
        "load_assignment": {"cluster_name": name, "endpoints": [{"lb_endpoints": endpoints}]},
    }


def address(port: int) -> object:
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}
