//! `service`: registers instances of services, and shows them.

mod list;
mod register;
mod run;

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::{Code, Method, methods};
use ctl_common::print::ServiceView;
use proto::quoratepb::{ServiceInstanceRequest, ServiceMaintenanceRequest, ServiceResponse};
use registry::InstanceId;

use crate::context::{self, Context};

const INSTANCE: &str = "<service> <id or host:port>";

cli::flags! {
    MAINTENANCE_FLAGS:
    REASON: String = "reason", "", "why the instance is out of service";
    END: bool = "end", "false", "end the maintenance";
}

pub const COMMAND: Command = Command {
    name: "service",
    short: "Registers instances of services, and shows their health",
    is_addition: true,
    subcommands: &[
        register::COMMAND,
        run::COMMAND,
        list::LIST,
        list::GET,
        list::WATCH,
        Command {
            name: "deregister",
            args_usage: INSTANCE,
            short: "Removes an instance",
            example: "  @NAME@ service deregister web 10.0.0.5:8080",
            run: Some(|invocation| call_for_instance(invocation, &methods::SERVICE_DEREGISTER, |request| request)),
            ..Command::DEFAULT
        },
        Command {
            name: "maintenance",
            args_usage: "[options] <service> <id or host:port>",
            short: "Takes an instance out of service without removing it, or brings it back",
            example: concat!(
                "  @NAME@ service maintenance web 10.0.0.5:8080 --reason 'new kernel'\n",
                "  @NAME@ service maintenance web 10.0.0.5:8080 --end"
            ),
            flags: MAINTENANCE_FLAGS,
            run: Some(maintenance),
            ..Command::DEFAULT
        },
        Command {
            name: "heartbeat",
            args_usage: INSTANCE,
            short: "Renews the TTL check of an instance",
            example: "  @NAME@ service heartbeat worker 10.0.0.7:9000",
            run: Some(|invocation| call_for_instance(invocation, &methods::SERVICE_HEARTBEAT, |request| request)),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

fn maintenance(invocation: &Invocation) -> Result<(), Exit> {
    let (end, reason) = (invocation.flags.get(END), invocation.flags.get(REASON).to_owned());
    if end && !reason.is_empty() {
        return Err(Exit::bad_args("--end and --reason cannot be combined"));
    }
    let request = |ServiceInstanceRequest { service, id }| ServiceMaintenanceRequest { service, id, end, reason };
    call_for_instance(invocation, &methods::SERVICE_MAINTENANCE, request)
}

fn call_for_instance<R: prost::Message + Clone + 'static>(
    invocation: &Invocation,
    method: &Method<R, ServiceResponse>,
    request: impl FnOnce(ServiceInstanceRequest) -> R,
) -> Result<(), Exit> {
    if invocation.args.len() != 2 {
        let name = invocation.path.last().map_or("", |command| command.name);
        return Err(Exit::bad_args(format!("service {name} needs 2 arguments: the service, and an ID or HOST:PORT")));
    }
    let id = InstanceId::new(&invocation.text(0), &instance_id(&invocation.text(1))?).map_err(Exit::bad_args)?;
    let request = request(ServiceInstanceRequest { service: id.service().to_owned(), id: id.id().to_owned() });
    context::run_with_login(invocation, async |ctx| {
        ctx.printer.print_services(&call(ctx, method, request).await?, ServiceView::Events)
    })
}

fn instance_id(word: &str) -> Result<String, Exit> {
    InstanceId::typed_id(word).map_err(Exit::bad_args)
}

async fn call<R: prost::Message + Clone + 'static>(
    ctx: &Context,
    method: &Method<R, ServiceResponse>,
    request: R,
) -> Result<ServiceResponse, Exit> {
    ctx.call_quorate(method, request).await?.map_err(|error| match error.code() {
        Code::Unimplemented => {
            Exit::error("no endpoint that answered has a service registry; name a member that runs Quorate")
        }
        _ => error.into(),
    })
}
