"""The connections and addresses of HTTP clients with the option `balance`."""
