//! `etcdctl` and `etcdutl`, alone and with a server.

mod archive;
mod audit;
mod auth;
mod commands;
mod directories;
mod files;
mod pipes;
mod reference;
mod refusals;
mod secrets;
mod waiting;
mod wrong_use;
