//! The console, through HTTP and in Chromium. `callers::console` has it behind a proxy.

mod browser;
mod pages;
mod requests;
