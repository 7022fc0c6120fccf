//! The context of a command that calls a cluster: client, printer and deadline.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use cli::exit::{BAD_CONNECTION, Exit};
use cli::{Invocation, TypedFlag, Values};
use client::methods;
use client::{AttemptObserver, Client, Code, Config, Credentials, Error, MAX_RECV_BYTES, MAX_SEND_BYTES, Method};
use ctl_common::log;
use ctl_common::print::{Format, Printer, WRITE_OUT};
use ctl_common::terminal;
use ctl_common::variables::flag_variable;
use prost::Message;
use proto::etcdserverpb::MemberListRequest;
use proto::quoratepb::UsageRequest;
use tokio::time::Instant;

use super::global_flags::{
    self, AUTH_JWT_TOKEN, COMMAND_TIMEOUT, CONTEXT, DEBUG, DIAL_TIMEOUT, HEX, KEEPALIVE_TIME, KEEPALIVE_TIMEOUT,
    PASSWORD, PASSWORD_FILE, USER,
};
use super::{context_file, env};

/// For commands that call [`Context::selected_endpoints`].
pub const CLUSTER: TypedFlag<bool> =
    TypedFlag::new("cluster", "false", "use the client URLs of all members as endpoints");

/// The settings and the client of a command.
pub struct Context {
    flags: Values,
    config: Config,
    /// The endpoints as they were given. `config` lacks the invalid ones.
    given_endpoints: Vec<String>,
    /// Uses all endpoints, without a deadline.
    pub client: Client,
    pub printer: Printer,
}

/// Logs in and runs a command on a new runtime.
pub fn run_with_login(
    invocation: &Invocation,
    work: impl AsyncFnOnce(&Context) -> Result<(), Exit>,
) -> Result<(), Exit> {
    run(invocation, async |ctx| {
        log_in(&ctx.client).await?;
        work(ctx).await
    })
}

/// Like [`run_with_login`], for commands that log in with their first call or with a client for each endpoint.
pub fn run(invocation: &Invocation, work: impl AsyncFnOnce(&Context) -> Result<(), Exit>) -> Result<(), Exit> {
    block_on(Box::pin(async { work(&open_boxed(invocation).await?).await }))
}

/// Futures are boxed so that the runtime, the login and [`Context::open`] are compiled once, not for each command.
type Step<'a, T> = Pin<Box<dyn Future<Output = Result<T, Exit>> + 'a>>;

fn open_boxed(invocation: &Invocation) -> Step<'_, Context> {
    Box::pin(Context::open(invocation))
}

fn block_on(command: Step<'_, ()>) -> Result<(), Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Exit::error(format!("cannot start: {error}")))?;
    let outcome = runtime.block_on(command);
    runtime.shutdown_background();
    outcome
}

impl Context {
    async fn open(invocation: &Invocation) -> Result<Context, Exit> {
        let flags = env::apply(&invocation.flags, invocation.path[1].name == "watch")?;
        let flags = context_file::apply(flags)?;
        if flags.get(DEBUG) {
            print_settings(&flags);
        }
        let format = Format::parse(flags.get(WRITE_OUT))?;
        global_flags::check_tls_files(&flags)?;
        let given_endpoints = global_flags::endpoints(&flags).await?;
        let config = Config {
            endpoints: usertext::skip_invalid_endpoints(&given_endpoints, |why| {
                cli::errln!("note: skipping an endpoint: {why}")
            }),
            tls: global_flags::tls_connector(&flags)?,
            dial_timeout: flags.get(DIAL_TIMEOUT),
            keepalive_time: flags.get(KEEPALIVE_TIME),
            keepalive_timeout: flags.get(KEEPALIVE_TIMEOUT),
            keepalive_while_idle: false,
            max_send_bytes: bytes_or_default(flags.get(global_flags::MAX_REQUEST_BYTES), MAX_SEND_BYTES),
            max_recv_bytes: bytes_or_default(flags.get(global_flags::MAX_RECV_BYTES), MAX_RECV_BYTES),
            credentials: credentials(&flags)?,
            token: Some(flags.get(AUTH_JWT_TOKEN).to_owned()),
            observer: Some(log_failed_attempts("etcd-client")),
        };
        let client = Client::new(config.clone()).map_err(|error| Exit::new(BAD_CONNECTION, error))?;
        let printer = Printer { format, hex: flags.get(HEX), values_only: false };
        Ok(Context { flags, config, given_endpoints, client, printer })
    }

    /// A client whose calls fail after `--command-timeout`, counted from now.
    pub fn timed_client(&self) -> Client {
        self.client.until(Some(self.deadline()))
    }

    /// The deadline of a command that starts now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.flags.get(COMMAND_TIMEOUT)
    }

    /// The configured endpoints.
    pub fn endpoints(&self) -> &[String] {
        &self.config.endpoints
    }

    /// Whether the endpoints come from `--context`.
    pub fn has_context_file(&self) -> bool {
        self.flags.is_given(CONTEXT)
    }

    /// The configured endpoints, including invalid ones, or with `--cluster` the client URLs of all members.
    pub async fn selected_endpoints(&self, invocation: &Invocation) -> Result<Vec<String>, Exit> {
        if !invocation.flags.get(CLUSTER) {
            return Ok(self.given_endpoints.clone());
        }
        let response = self.timed_client().call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await;
        let response = response.map_err(|error| {
            Exit::error(format!("failed to fetch endpoints from etcd cluster member list: {error}"))
        })?;
        let mut endpoints: Vec<String> = Vec::new();
        for url in response.members.into_iter().flat_map(|member| member.client_urls) {
            if !endpoints.contains(&url) {
                endpoints.push(url);
            }
        }
        Ok(endpoints)
    }

    /// Like [`Context::selected_endpoints`], for calls that learners refuse. A context lists spares too, because they can become
    /// voters at any time.
    pub async fn endpoints_without_spares(&self, invocation: &Invocation) -> Result<Vec<String>, Exit> {
        let selected = self.selected_endpoints(invocation).await?;
        if !self.has_context_file() || selected.len() == 1 {
            return Ok(selected);
        }
        // Without a list, the command itself says what is wrong at each endpoint.
        let list =
            self.timed_client().call(&methods::MEMBER_LIST, MemberListRequest::default()).await.unwrap_or_default();
        let is_learner =
            |url: &String| list.members.iter().any(|member| member.is_learner && member.client_urls.contains(url));
        let (learners, voters): (Vec<String>, Vec<String>) = selected.into_iter().partition(is_learner);
        if voters.is_empty() {
            return Ok(learners);
        }
        for url in learners {
            cli::errln!("note: skipping the learner at {url}");
        }
        Ok(voters)
    }

    /// Fails if the endpoints are proxies with `--namespace`. For commands that need keys under their real names.
    pub async fn refuse_namespace(&self, prefix: &[u8]) -> Result<(), Exit> {
        let request = UsageRequest { prefix: prefix.to_vec().into(), depth: 0, limit: 1 };
        // Members of etcd don't know the call, and need no warning in the log. The command itself meets other errors.
        let quiet = Client::new(Config { observer: None, ..self.config.clone() })?.until(Some(self.deadline()));
        if quiet.call(&methods::USAGE, request).await.is_ok_and(|usage| usage.in_namespace) {
            return Err(Exit::error("this command can't work through a proxy with --namespace; name a member"));
        }
        Ok(())
    }

    /// A logged-in client of a single endpoint, with a deadline.
    pub async fn logged_in_endpoint_client(&self, endpoint: &str) -> Result<Client, Exit> {
        let client = self.endpoint_client(endpoint, "etcd-client")?;
        log_in(&client).await?;
        Ok(client.until(Some(self.deadline())))
    }

    /// Calls a method that etcd lacks. If no endpoint that answers has it, the inner result is `Unimplemented`.
    pub async fn call_quorate<Req, Res>(
        &self,
        method: &Method<Req, Res>,
        request: Req,
    ) -> Result<Result<Res, Error>, Exit>
    where
        Req: Message + Clone + 'static,
        Res: Message + Default + 'static,
    {
        let first = self.timed_client().call(method, request.clone()).await;
        if self.endpoints().len() > 1 && first.as_ref().is_err_and(|error| error.code() == Code::Unimplemented) {
            // While members are being replaced, another one may run Quorate, and a third one may be down.
            for endpoint in self.endpoints() {
                match self.call_endpoint(endpoint, method, request.clone()).await? {
                    Err(error)
                        if matches!(error.code(), Code::Unimplemented | Code::Unavailable | Code::DeadlineExceeded) => {
                    }
                    outcome => return Ok(outcome),
                }
            }
        }
        Ok(first)
    }

    /// Calls a single endpoint, with a deadline. If it cannot be reached, even for the login, the inner result is the
    /// error. Any other failure of the login is the outer error, which ends the command.
    pub async fn call_endpoint<Req, Res>(
        &self,
        endpoint: &str,
        method: &Method<Req, Res>,
        request: Req,
    ) -> Result<Result<Res, Error>, Exit>
    where
        Req: Message + Clone + 'static,
        Res: Message + Default + 'static,
    {
        Ok(match self.log_in_at(endpoint).await? {
            Ok(client) => client.until(Some(self.deadline())).call(method, request).await,
            Err(error) => Err(error),
        })
    }

    /// A client for several calls at one endpoint. The errors are those of [`Context::call_endpoint`].
    pub async fn log_in_at(&self, endpoint: &str) -> Result<Result<Client, Error>, Exit> {
        let client = match self.try_endpoint_client(endpoint, "etcd-client") {
            Ok(client) => client,
            Err(invalid) => return Ok(Err(invalid)),
        };
        match client.login().await {
            Ok(()) => Ok(Ok(client)),
            Err(error) if matches!(error.code(), Code::DeadlineExceeded | Code::Unavailable) => Ok(Err(error)),
            Err(error) => Err(Exit::new(BAD_CONNECTION, error)),
        }
    }

    /// Another logged-in client of the same cluster, with its own connections.
    pub async fn new_client(&self) -> Result<Client, Exit> {
        let client = Client::new(self.config.clone()).map_err(|error| Exit::new(BAD_CONNECTION, error))?;
        log_in(&client).await?;
        Ok(client)
    }

    /// The TLS configuration for HTTP requests. `None` if neither the flags nor the endpoints ask for TLS.
    pub fn http_connector(&self) -> Result<Option<tls::Connector>, Exit> {
        let (settings, is_wanted) = (global_flags::tls_settings(&self.flags), self.config.tls.is_some());
        let connector = client::http1::connector(&settings, is_wanted, &self.config.endpoints);
        connector.map_err(|error| Exit::bad_args(error.to_string()))
    }

    /// A logged-in client of another cluster, without a deadline.
    pub async fn other_cluster_client(
        &self,
        endpoints: Vec<String>,
        tls: Option<tls::Connector>,
        credentials: Option<Credentials>,
    ) -> Result<Client, Exit> {
        let client = Client::new(Config { endpoints, tls, credentials, token: None, ..self.config.clone() });
        let client = client.map_err(|error| Exit::new(BAD_CONNECTION, error))?;
        log_in(&client).await?;
        Ok(client)
    }

    /// Like [`Context::logged_in_endpoint_client`], but logs in with the first call.
    pub fn endpoint_client(&self, endpoint: &str, logger: &'static str) -> Result<Client, Exit> {
        self.try_endpoint_client(endpoint, logger).map_err(|error| Exit::new(BAD_CONNECTION, error))
    }

    /// For commands that report an invalid endpoint and go on to the next.
    pub fn try_endpoint_client(&self, endpoint: &str, logger: &'static str) -> Result<Client, Error> {
        let config = Config {
            endpoints: vec![endpoint.to_owned()],
            observer: Some(log_failed_attempts(logger)),
            ..self.config.clone()
        };
        Ok(Client::new(config)?.until(Some(self.deadline())))
    }

    /// A client of a single endpoint that logs nothing and has no deadline. Unless it `logs_in`, it has no user.
    pub fn quiet_client(&self, endpoint: &str, logs_in: bool) -> Result<Client, Error> {
        let config = Config { endpoints: vec![endpoint.to_owned()], observer: None, ..self.config.clone() };
        Client::new(Config { credentials: config.credentials.filter(|_| logs_in), ..config })
    }

    /// A client that refuses larger responses, logs nothing, has no deadline, and logs in with its first call.
    pub fn client_receiving_at_most(&self, bytes: usize) -> Result<Client, Error> {
        let max_recv_bytes = self.config.max_recv_bytes.min(bytes);
        Client::new(Config { max_recv_bytes, observer: None, ..self.config.clone() })
    }

    /// Whether clients send a password or a token.
    pub fn has_secret(&self) -> bool {
        self.config.credentials.is_some() || self.config.token.is_some()
    }

    pub fn dial_timeout(&self) -> Duration {
        self.config.dial_timeout
    }
}

/// A failed login has the exit code of a failed connection.
fn log_in(client: &Client) -> Step<'_, ()> {
    Box::pin(async { client.login().await.map_err(|error| Exit::new(BAD_CONNECTION, error)) })
}

/// The user from `--user`. The password comes from `--password`, from `--user` or from the terminal.
fn credentials(flags: &Values) -> Result<Option<Credentials>, Exit> {
    let (user, password) = (flags.get(USER), flags.get(PASSWORD));
    if user.is_empty() || !flags.get(AUTH_JWT_TOKEN).is_empty() {
        return Ok(None);
    }
    let (user, password) = match (password, user.split_once(':')) {
        ("", Some((user, password))) => (user, password.to_owned()),
        ("", None) => match flags.get(PASSWORD_FILE) {
            "" => (user, terminal::read_password("Password: ")?),
            file => (user, cli::read_password_file(PASSWORD_FILE.flag.name, file.as_ref()).map_err(Exit::bad_args)?),
        },
        (password, _) => (user, password.to_owned()),
    };
    Ok(Some(Credentials { user: user.to_owned(), password }))
}

/// Zero and negative values mean the default.
fn bytes_or_default(flag: i64, default: usize) -> usize {
    usize::try_from(flag).ok().filter(|bytes| *bytes > 0).unwrap_or(default)
}

fn print_settings(flags: &Values) {
    for (name, value) in flags.to_texts() {
        // etcd's list lacks them.
        let is_unused_extra = [PASSWORD_FILE.flag.name, CONTEXT.flag.name].contains(&name) && value.is_empty();
        if !is_unused_extra && global_flags::FLAGS.iter().any(|flag| flag.name == name) {
            cli::errln!("{}={}", flag_variable(name), redact(name, value));
        }
    }
}

/// The value of a setting without secrets.
fn redact(name: &str, value: String) -> String {
    const HIDDEN: &str = "***";
    match (name, value.split_once(':')) {
        ("password" | "auth-jwt-token", _) if !value.is_empty() => HIDDEN.to_owned(),
        ("user", Some((user, _))) => format!("{user}:{HIDDEN}"),
        _ => value,
    }
}

/// Logs each failed attempt.
fn log_failed_attempts(logger: &'static str) -> AttemptObserver {
    Arc::new(move |attempt| {
        let fields = [
            ("target", format!("etcd-endpoints://{}", attempt.endpoint).into()),
            ("peer", attempt.endpoint.into()),
            ("method", attempt.method.into()),
            ("attempt", i64::from(attempt.attempt).into()),
            ("error", attempt.text.clone().into()),
        ];
        log::json("warn", logger, "client/client.rs", "retrying of unary invoker failed", &fields);
    })
}
