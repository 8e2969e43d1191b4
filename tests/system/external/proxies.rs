//! Proxies as their users run them: the real programs, before a real service, with the configuration that the pages print.
//!
//! They are patient unless a test says otherwise; see `src/proxies/programs.rs`.

mod asking;
mod callers;
mod envoy;
mod hangs;
mod haproxy;
mod mesh;
mod nginx;
mod nginx_guard;
mod outages;
mod rejections;
mod replay;
mod sites;
mod streams;
mod unguarded;
mod weights;
