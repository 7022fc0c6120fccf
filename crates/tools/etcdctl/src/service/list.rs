//! `service list`, `service get` and `service watch`

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::{Code, methods};
use ctl_common::print::ServiceView;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use proto::quoratepb::{InvalidServiceKey, ServiceInstance, ServiceListRequest, ServiceResponse};
use registry::checker::UNCHECKED;
use registry::{Instance, Key, check_name};

use crate::context::{self, Context};

pub const LIST: Command = Command {
    name: "list",
    args_usage: "[service]",
    short: "Lists the instances of one service, or of all services that you may read",
    run: Some(list),
    ..Command::DEFAULT
};

pub const GET: Command = Command {
    name: "get",
    args_usage: "<service> [id or host:port]",
    short: "Shows instances with their checks and recent changes",
    example: "  @NAME@ service get web",
    run: Some(get),
    ..Command::DEFAULT
};

pub const WATCH: Command = Command {
    name: "watch",
    args_usage: "[service]",
    short: "Prints the instances of a service or of all services, and then each change",
    run: Some(watch),
    ..Command::DEFAULT
};

/// Empty if there is no argument. An empty one, such as an unset variable, must not mean all services.
fn service_name(invocation: &Invocation) -> Result<String, Exit> {
    if !invocation.args.is_empty() {
        check_name("service name", &invocation.text(0)).map_err(Exit::bad_args)?;
    }
    Ok(invocation.text(0))
}

fn list(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() > 1 {
        return Err(Exit::bad_args("service list accepts one service at most"));
    }
    let service = service_name(invocation)?;
    context::run_with_login(invocation, async |ctx| {
        ctx.printer.print_services(&read(ctx, of(&service)).await?, ServiceView::List)
    })
}

fn get(invocation: &Invocation) -> Result<(), Exit> {
    if !(1..=2).contains(&invocation.args.len()) {
        return Err(Exit::bad_args("service get needs the service, and perhaps an ID or HOST:PORT"));
    }
    let (service, id) = (service_name(invocation)?, super::instance_id(&invocation.text(1))?);
    context::run_with_login(invocation, async |ctx| {
        let response = read(ctx, ServiceListRequest { id: id.clone(), last_results: true, ..of(&service) }).await?;
        ctx.printer.print_services(&response, ServiceView::Details)?;
        if response.instances.is_empty() {
            return Err(Exit::error(format!("{} is not registered", format!("{service}/{id}").trim_end_matches('/'))));
        }
        Ok(())
    })
}

fn of(service: &str) -> ServiceListRequest {
    ServiceListRequest { service: service.to_owned(), ..Default::default() }
}

/// All pages, with the header of the first.
async fn read(ctx: &Context, request: ServiceListRequest) -> Result<ServiceResponse, Exit> {
    let mut all = ServiceResponse::default();
    loop {
        let request = ServiceListRequest { after: all.next, ..request.clone() };
        let page = super::call(ctx, &methods::SERVICE_LIST, request).await?;
        (all.header, all.next) = (all.header.or(page.header), page.next);
        all.instances.extend(page.instances);
        all.invalid_keys.extend(page.invalid_keys);
        if all.next.is_empty() {
            return Ok(all);
        }
    }
}

fn watch(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() > 1 {
        return Err(Exit::bad_args("service watch accepts one service at most"));
    }
    let service = service_name(invocation)?;
    context::run_with_login(invocation, async |ctx| {
        let (key, range_end) = registry::key_range(&service, "");
        if service.is_empty() {
            // A list leaves out what the user may not read, but a watch can't.
            let (key, range_end) = (key.clone().into(), range_end.clone().into());
            let all = RangeRequest { key, range_end, count_only: true, ..Default::default() };
            ctx.timed_client().call(&methods::RANGE, all).await.map_err(|error| match error.code() {
                Code::PermissionDenied => Exit::error("permission denied for all services; name the one to watch"),
                _ => error.into(),
            })?;
        }
        let mut first = read(ctx, of(&service)).await?;
        // A watch shows the stored states, because no event would tell that the checks run again.
        for instance in first.instances.iter_mut().filter(|instance| instance.status == UNCHECKED) {
            if let Some(last) = instance.changes.first() {
                instance.status.clone_from(&last.status);
            }
        }
        ctx.printer.print_services(&first, ServiceView::Events)?;
        let start_revision = first.header.map_or(0, |header| header.revision) + 1;
        let create =
            WatchCreateRequest { key: key.into(), range_end: range_end.into(), start_revision, ..Default::default() };
        let mut watch = ctx.client.watch(create);
        while let Some(response) = watch.next().await {
            let response = response?;
            if response.canceled {
                return Err(client::end_reason(&response).into());
            }
            let mut changes = ServiceResponse { header: response.header, ..Default::default() };
            response.events.into_iter().for_each(|event| add_event(&mut changes, event));
            if !changes.instances.is_empty() || !changes.invalid_keys.is_empty() {
                ctx.printer.print_services(&changes, ServiceView::Events)?;
            }
        }
        Err(Exit::error("the watch has ended"))
    })
}

/// An instance whose value has become invalid is gone for its clients, and so it is here.
fn add_event(changes: &mut ServiceResponse, event: Event) {
    let (is_put, pair) = (event.event_type() == EventType::Put, event.kv.unwrap_or_default());
    let mut report =
        |error| changes.invalid_keys.extend(is_put.then(|| InvalidServiceKey { key: pair.key.clone(), error }));
    let id = match Key::parse(&pair.key) {
        Ok(Key::Instance(id)) => id,
        Ok(Key::Heartbeat(_)) => return,
        Err(error) => return report(error),
    };
    let instance = Instance::read(&id, &pair.value, pair.mod_revision, pair.lease).map_err(report);
    changes.instances.push(instance.map_or_else(
        |()| ServiceInstance {
            service: id.service().into(),
            id: id.id().into(),
            status: "removed".into(),
            ..Default::default()
        },
        |instance| instance.to_message(),
    ));
}
