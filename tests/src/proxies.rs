//! Real proxies before a real service, with the configurations that their pages print.

mod backend;
mod exchange;
mod ground;
mod mesh;
mod pages;
mod programs;

pub use backend::Backend;
pub use exchange::{exchange, open_websocket, response, send, status_of, try_exchange};
pub use ground::{Answer, Ground, wait_paced, wait_until_haproxy_obeys};
pub use mesh::{Mesh, MeshProxy, Until, go_on, warm_up};
pub use pages::{between, changed, envoy_of_three, haproxy_of_three, printed, with_websockets};
pub use programs::{
    ProxyAddresses, end, envoy, envoy_as_written, envoy_with, haproxy_with, nginx, nginx_as_written, nginx_with,
    patient_envoy, patient_haproxy,
};
