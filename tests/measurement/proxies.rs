//! Rates and times behind real proxies. They need what `system/external/proxies` needs.

mod calls;
mod mesh;
mod weights;
