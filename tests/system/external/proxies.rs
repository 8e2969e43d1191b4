//! Proxies as their users run them: the real programs, before a real service, with the configuration that the pages print.

mod asking;
mod callers;
mod envoy;
mod ground;
mod hangs;
mod haproxy;
mod mesh;
mod nginx;
mod nginx_guard;
mod rejections;
mod replay;
mod sites;
mod streams;
mod unguarded;
mod weights;
