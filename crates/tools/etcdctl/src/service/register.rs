//! `service register`, and the flags that describe an instance.

use cli::exit::Exit;
use cli::{Command, Invocation, Repeated};
use client::methods;
use ctl_common::print::ServiceView;
use proto::quoratepb::{ServiceCheck, ServiceInstance, ServiceRegisterRequest, ServiceResponse};
use registry::{Instance, split_address};

use crate::context::{self, Context};

cli::flags! {
    INSTANCE_FLAGS:
    ID: String = "id", "", "ID of the instance (default: derived from the address)";
    TAG: Repeated = "tag", "", "a tag; can be repeated";
    META: Repeated = "meta", "", "metadata as NAME=VALUE; can be repeated";
    WEIGHT: u64 = "weight", "1", "share of the traffic, from 1 to 65535";
    CHECK: Repeated = "check", "", "health check: http:/PATH, https:/PATH, tcp, grpc, grpcs, ttl:DURATION, or a URL";
    INTERVAL: String = "check-interval", "", "time between two checks (default 10s)";
    TIMEOUT: String = "check-timeout", "", "timeout of a check (default 2s, or half of the interval if that is less)";
    FAILURES: u64 = "check-failures", "0", "failures in a row that make the instance critical (default 2)";
    SUCCESSES: u64 = "check-successes", "0", "successes in a row that make the instance healthy again (default 1)";
    SKIP_VERIFY: bool = "check-tls-skip-verify", "false", "let the check accept any certificate";
    DEREGISTER_AFTER: String = "deregister-after", "", "remove the instance when it has been critical for this long";
}

cli::flags! {
    FLAGS:
    ID; TAG; META; WEIGHT; CHECK; INTERVAL; TIMEOUT; FAILURES; SUCCESSES; SKIP_VERIFY; DEREGISTER_AFTER;
    LEASE: String = "lease", "0", "ID of a lease, in hexadecimal; the instance is removed when the lease ends";
    FILE: String = "file", "", "JSON file with an instance or a list of them, in place of the arguments; - for stdin";
}

cli::flags! {
    pub(super) RUN_FLAGS:
    ID; TAG; META; WEIGHT; CHECK; INTERVAL; TIMEOUT; FAILURES; SUCCESSES; SKIP_VERIFY;
    TTL: String = "ttl", "10s", "how long the instance stays registered if etcdctl is killed";
}

pub const COMMAND: Command = Command {
    name: "register",
    args_usage: "[options] <service> <host:port>",
    short: "Registers an instance of a service, or replaces the one with its ID",
    example: concat!(
        "  @NAME@ service register web 10.0.0.5:8080 --tag v2 --check http:/health\n",
        "  @NAME@ service register db db1.example.org:5432 --check tcp --check-interval 2s\n",
        "  @NAME@ service register --file services.json"
    ),
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let lease = gotext::parse_int(invocation.flags.get(LEASE), 16);
    let lease = lease.map_err(|_| Exit::bad_args("--lease must be a hexadecimal number"))?;
    let instances = match (invocation.flags.get(FILE), invocation.args.len()) {
        ("", 2) => vec![described(invocation, invocation.flags.get(DEREGISTER_AFTER))?],
        ("", _) | (_, 1..) => {
            return Err(Exit::bad_args("service register needs the service and HOST:PORT, or else --file"));
        }
        (file, 0) => read_file(invocation, file)?,
    };
    context::run_with_login(invocation, async |ctx| {
        let mut all = ServiceResponse::default();
        for instance in &instances {
            match register(ctx, instance, lease).await {
                Ok(response) => {
                    all.header = response.header;
                    all.instances.extend(response.instances);
                }
                Err(failure) if instances.len() == 1 => return Err(failure),
                Err(failure) => {
                    cli::errln!(
                        "Registered {} of {} instances; {} has failed.",
                        all.instances.len(),
                        instances.len(),
                        instance.id
                    );
                    return Err(failure);
                }
            }
        }
        ctx.printer.print_services(&all, ServiceView::Events)
    })
}

pub(super) async fn register(ctx: &Context, instance: &Instance, lease: i64) -> Result<ServiceResponse, Exit> {
    let instance = Some(ServiceInstance { lease, ..instance.to_message() });
    super::call(ctx, &methods::SERVICE_REGISTER, ServiceRegisterRequest { instance }).await
}

fn read_file(invocation: &Invocation, file: &str) -> Result<Vec<Instance>, Exit> {
    if let Some(flag) = INSTANCE_FLAGS.iter().find(|flag| invocation.flags.given_text(flag).is_some()) {
        return Err(Exit::bad_args(format!("--file and --{} cannot be combined", flag.name)));
    }
    let bytes =
        std::fs::read(if file == "-" { "/dev/stdin" } else { file }).map_err(|error| cli::io_error_reason(&error));
    let instances = bytes.and_then(usertext::decode_text).and_then(|text| registry::read_file(&text));
    instances.map_err(|why| Exit::bad_args(format!("{file}: {why}")))
}

/// The instance of the first two arguments and the flags.
pub(super) fn described(invocation: &Invocation, deregister_after: &str) -> Result<Instance, Exit> {
    let (flags, address) = (&invocation.flags, invocation.text(1));
    let (host, port) = split_address(&address).map_err(Exit::bad_args)?;
    let port = port.ok_or_else(|| Exit::bad_args(format!("the address {} has no port", gotext::quote(&address))))?;
    // The server treats 0 as the default, which is not what a user who types it means.
    if let Some(flag) =
        [WEIGHT, FAILURES, SUCCESSES].into_iter().find(|flag| flags.is_given(*flag) && flags.get(*flag) == 0)
    {
        return Err(Exit::bad_args(format!("--{} must be at least 1", flag.flag.name)));
    }
    // An unset variable must not make an instance that has no check, or replace another one.
    if (flags.is_given(CHECK) && flags.get(CHECK).is_empty()) || (flags.is_given(ID) && flags.get(ID).is_empty()) {
        return Err(Exit::bad_args("--check and --id must not be empty"));
    }
    let number = |flag: cli::TypedFlag<u64>| u32::try_from(flags.get(flag)).unwrap_or(u32::MAX);
    let options = ServiceCheck {
        target: String::new(),
        interval: flags.get(INTERVAL).to_owned(),
        timeout: flags.get(TIMEOUT).to_owned(),
        failures: number(FAILURES),
        successes: number(SUCCESSES),
        deregister_after: deregister_after.to_owned(),
        tls_skip_verify: flags.get(SKIP_VERIFY),
    };
    let check = match flags.get(CHECK) {
        [] if options == ServiceCheck::default() => None,
        [] => return Err(Exit::bad_args("the options of a check need --check")),
        [target] => Some(ServiceCheck { target: target.clone(), ..options }),
        _ => return Err(Exit::bad_args("an instance can have only one --check")),
    };
    let message = ServiceInstance {
        service: invocation.text(0),
        id: flags.get(ID).to_owned(),
        address: host.to_owned(),
        port: port.into(),
        tags: flags.get(TAG).to_vec(),
        meta: flags.get(META).to_vec(),
        weight: number(WEIGHT),
        check,
        ..ServiceInstance::default()
    };
    Instance::from_message(message).map_err(Exit::bad_args)
}
