//! Measures the cost of authentication: the same load on a server without it and on servers with it, and the latency of requests
//! while other clients log in.

use crate::BoxError;
use crate::client::{Dataset, Operation};
use crate::cluster::Target;
use crate::grpc::Connection;
use crate::load::{self, Load, Pace, Until};
use crate::table::median;
use crate::usage::Usage;
use prost::Message;
use proto::authpb::{Permission, permission};
use proto::etcdserverpb::*;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::server::{Server, ServerConfig};
use tokio::task::JoinSet;

/// The limit for processor time with authentication, divided by that without.
const CPU_RATIO_MAX: f64 = 1.10;
/// The limit for the p99 latency of other requests during logins, divided by that without logins.
const LATENCY_RATIO_MAX: f64 = 2.0;
const LOGINS_PER_SEC: f64 = 200.0;
/// Puts per second, and ranges per second, during the logins.
const BACKGROUND_PER_SEC: f64 = 300.0;
const DATASET: Dataset = Dataset { keys: 10_000, value_bytes: 256 };
const CLIENTS: usize = 100;
const CONNECTIONS: usize = 10;
/// Number of users that log in.
const USERS: u64 = 20;
/// Permissions of the role for keys that the load does not use.
const OTHER_PERMISSIONS: u64 = 10;

/// The length of a measurement and its ports.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub rounds: usize,
    pub time: Duration,
    pub port: u16,
}

/// The tokens that a server issues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tokens {
    /// None: authentication is off.
    Off,
    Simple,
    Signed,
}

impl Tokens {
    const ALL: [(&'static str, Tokens); 3] =
        [("off", Tokens::Off), ("simple tokens", Tokens::Simple), ("signed tokens", Tokens::Signed)];
}

/// A server and a user's connections to it.
struct Member {
    server: Server,
    url: String,
    connections: Vec<Connection>,
}

/// Measures one program and prints the figures. Returns how many of them exceed their limit.
pub async fn run(options: &Options, target: &Target) -> Result<usize, BoxError> {
    let scratch = TempDir::new(&format!("bench-auth-{}", options.port));
    let mut members = Vec::new();
    for (index, (_, tokens)) in Tokens::ALL.iter().enumerate() {
        members.push(Member::start(target, *tokens, options.port + 2 * u16::try_from(index)?, &scratch).await?);
    }
    let mut missed = 0;
    for operation in [Operation::Put, Operation::Range] {
        missed += measure_cpu(options, target, operation, &members).await?;
    }
    missed += measure_latency_during_logins(options, target, &members[1]).await?;
    Ok(missed)
}

/// Compares the processor time per request of the members.
async fn measure_cpu(
    options: &Options,
    target: &Target,
    operation: Operation,
    members: &[Member],
) -> Result<usize, BoxError> {
    let mut figures = vec![Vec::new(); members.len()];
    for round in 0..options.rounds {
        // Each round begins with another member.
        for index in (0..members.len()).map(|index| (index + round) % members.len()) {
            let member = &members[index];
            let load = Load {
                operation,
                dataset: DATASET,
                clients: CLIENTS,
                connections: CONNECTIONS,
                pace: Pace::Closed,
                until: Until::Time(options.time),
            };
            let before = Usage::of(member.server.pid())?;
            let outcome = load::run(&member.connections, load).await?.require_success()?;
            let spent = Usage::of(member.server.pid())?.cpu - before.cpu;
            figures[index].push(spent.as_secs_f64() * 1e6 / outcome.requests as f64);
        }
    }
    let medians: Vec<f64> = figures.into_iter().map(median).collect();
    let mut missed = 0;
    println!("{}, {}: server CPU us/op, medians of {} rounds", target.name, operation.name(), options.rounds);
    for ((name, _), cost) in Tokens::ALL.iter().zip(&medians) {
        let ratio = cost / medians[0];
        println!("  {name:<44}{cost:>10.1}{ratio:>8.2}");
        missed += usize::from(ratio > CPU_RATIO_MAX);
    }
    Ok(missed)
}

/// The logins during a load.
#[derive(Clone, Copy, Debug)]
enum Logins {
    None,
    ValidPasswords,
    /// Each with another wrong password.
    WrongPasswords,
}

/// Measures the p99 latency of puts and ranges without logins, during logins, and during logins with wrong passwords.
async fn measure_latency_during_logins(options: &Options, target: &Target, member: &Member) -> Result<usize, BoxError> {
    const ALL: [(&str, Logins); 3] = [
        ("no logins", Logins::None),
        ("200 logins a second", Logins::ValidPasswords),
        ("200 wrong passwords a second", Logins::WrongPasswords),
    ];
    // The server remembers passwords that it has checked.
    for number in 0..USERS {
        let name = user(number);
        log_in(&member.connections[0], &name, &password(&name)).await?;
    }
    let mut p99s = vec![(Vec::new(), Vec::new()); ALL.len()];
    for round in 0..options.rounds {
        for index in (0..ALL.len()).map(|index| (index + round) % ALL.len()) {
            let (puts, ranges, logged_in) = tokio::join!(
                load::run(&member.connections[..5], background_load(options, Operation::Put)),
                load::run(&member.connections[5..], background_load(options, Operation::Range)),
                run_logins(options, member, ALL[index].1),
            );
            logged_in?;
            p99s[index].0.push(puts?.require_success()?.at(0.99));
            p99s[index].1.push(ranges?.require_success()?.at(0.99));
        }
    }
    let medians: Vec<(f64, f64)> = p99s.into_iter().map(|(puts, ranges)| (median(puts), median(ranges))).collect();
    let mut missed = 0;
    println!("{}: p99 us of puts and of ranges, medians of {} rounds", target.name, options.rounds);
    for ((name, _), (put, range)) in ALL.iter().zip(&medians) {
        let (puts, ranges) = (put / medians[0].0, range / medians[0].1);
        println!("  {name:<34}{put:>10.0}{puts:>8.2}{range:>10.0}{ranges:>8.2}");
        missed += usize::from(puts > LATENCY_RATIO_MAX) + usize::from(ranges > LATENCY_RATIO_MAX);
    }
    Ok(missed)
}

fn background_load(options: &Options, operation: Operation) -> Load {
    let pace = Pace::Open { per_sec: BACKGROUND_PER_SEC };
    Load {
        operation,
        dataset: DATASET,
        clients: CLIENTS,
        connections: CONNECTIONS / 2,
        pace,
        until: Until::Time(options.time),
    }
}

/// Logs in at a constant rate. Returns an error if a valid password is refused or a wrong one accepted.
async fn run_logins(options: &Options, member: &Member, logins: Logins) -> Result<(), BoxError> {
    let (mut calls, began) = (JoinSet::new(), Instant::now());
    let count = match logins {
        Logins::None => 0,
        Logins::ValidPasswords | Logins::WrongPasswords => (LOGINS_PER_SEC * options.time.as_secs_f64()) as u64,
    };
    let connection = Connection::open(&member.url).await?;
    for number in 0..count {
        tokio::time::sleep_until((began + Duration::from_secs_f64(number as f64 / LOGINS_PER_SEC)).into()).await;
        let name = user(number % USERS);
        let password = match logins {
            Logins::ValidPasswords => password(&name),
            Logins::None | Logins::WrongPasswords => format!("guess {number}"),
        };
        let connection = connection.clone();
        calls.spawn(async move { log_in(&connection, &name, &password).await });
    }
    if matches!(logins, Logins::WrongPasswords) {
        // Logins that still wait for a response are dropped: the time is over.
        let mut accepted = 0;
        while let Some(outcome) = calls.try_join_next() {
            accepted += usize::from(outcome?.is_ok());
        }
        return if accepted == 0 { Ok(()) } else { Err("a wrong password was accepted".into()) };
    }
    while let Some(outcome) = calls.join_next().await {
        outcome??;
    }
    Ok(())
}

impl Member {
    async fn start(target: &Target, tokens: Tokens, port: u16, scratch: &TempDir) -> Result<Member, BoxError> {
        let config = ServerConfig::new(&target.binary, scratch.path().join(format!("m{port}")), port);
        let secret = scratch.path().join("secret");
        std::fs::write(&secret, "known to the servers alone")?;
        let flags = match tokens {
            Tokens::Signed => {
                vec!["--auth-token".into(), format!("jwt,sign-method=HS256,ttl=1h,priv-key={}", secret.display())]
            }
            Tokens::Off | Tokens::Simple => Vec::new(),
        };
        let url = config.url();
        let server = config.with(flags).start()?;
        let mut connections = load::connect(&url, CONNECTIONS).await?;
        load::fill(&connections, DATASET).await?;
        if tokens != Tokens::Off {
            enable_auth(&connections[0]).await?;
            connections = logged_in(&connections, 0).await?;
        }
        Ok(Member { server, url, connections })
    }
}

fn user(number: u64) -> String {
    format!("user-{number}")
}

fn password(name: &str) -> String {
    format!("{name}'s password")
}

/// The same connections with the token of one of the users of [`enable_auth`].
pub(crate) async fn logged_in(connections: &[Connection], number: u64) -> Result<Vec<Connection>, BoxError> {
    let name = user(number);
    let token = log_in(&connections[0], &name, &password(&name)).await?;
    connections.iter().map(|one| one.with_token(&token)).collect()
}

async fn log_in(connection: &Connection, name: &str, password: &str) -> Result<String, BoxError> {
    let route = connection.route("/etcdserverpb.Auth/Authenticate")?;
    let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
    Ok(AuthenticateResponse::decode(connection.call(&route, &request).await?)?.token)
}

/// Creates users that may access the keys of the load, and root, and turns authentication on.
pub(crate) async fn enable_auth(connection: &Connection) -> Result<(), BoxError> {
    const ROLE: &str = "bench";
    let role = || ROLE.to_owned();
    // Older releases require that the role root exists before it is granted.
    for name in [role(), "root".to_owned()] {
        ask(connection, "RoleAdd", &AuthRoleAddRequest { name }).await?;
    }
    let others = (0..OTHER_PERMISSIONS).map(|number| format!("other-{number}/"));
    for prefix in others.chain(["bench/".to_owned()]) {
        let range_end = format!("{}0", prefix.trim_end_matches('/'));
        let (key, range_end) = (prefix.into(), range_end.into());
        let perm = Some(Permission { perm_type: permission::Type::Readwrite as i32, key, range_end });
        ask(connection, "RoleGrantPermission", &AuthRoleGrantPermissionRequest { name: role(), perm }).await?;
    }
    let users = (0..USERS).map(|number| (user(number), ROLE));
    for (name, role) in users.chain([("root".to_owned(), "root")]) {
        let add = AuthUserAddRequest { password: password(&name), name: name.clone(), ..Default::default() };
        ask(connection, "UserAdd", &add).await?;
        ask(connection, "UserGrantRole", &AuthUserGrantRoleRequest { user: name, role: role.to_owned() }).await?;
    }
    ask(connection, "AuthEnable", &AuthEnableRequest {}).await
}

async fn ask(connection: &Connection, method: &str, message: &impl Message) -> Result<(), BoxError> {
    let route = connection.route(&format!("/etcdserverpb.Auth/{method}"))?;
    connection.call(&route, message).await.map(|_| ()).map_err(|failure| format!("{method}: {failure}").into())
}
