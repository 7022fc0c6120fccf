//! The Rust code that follows from the table of calls, before it is formatted.

use super::Call;
use heck::{ToShoutySnakeCase, ToUpperCamelCase};

/// The enum `Method` and its rows, for the crate `proto`.
pub fn table(calls: &[Call]) -> String {
    let each = |line: fn(&Call) -> String| calls.iter().map(line).collect::<String>();
    let variants = each(|call| format!("{},", variant(call)));
    let by_path = each(|call| format!("{:?} => Method::{},", call.path, variant(call)));
    format!(
        "use super::{{AuditKind, Changes, Flow, Privilege, ProxyRoute, Row}};

        /// A gRPC call.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Method {{ {variants} }}

        pub(super) static ROWS: [Row; {}] = [{}];

        pub(super) fn by_path(path: &str) -> Option<Method> {{ Some(match path {{ {by_path} _ => return None, }}) }}",
        calls.len(),
        each(row),
    )
}

fn row(call: &Call) -> String {
    let Call { name, path, privilege, audit, changes, repeat, keys, delay, blocks, learner, proxy, .. } = call;
    let (service, short_name) = call.service_and_method();
    let flow = match (call.rpc.client_streams, call.rpc.server_streams) {
        (true, _) => "BidiStream",
        (false, true) => "ServerStream",
        (false, false) => "Unary",
    };
    format!(
        "Row {{ method: Method::{}, name: {name:?}, path: {path:?}, service: {service:?}, short_name: {short_name:?},
        flow: Flow::{flow}, privilege: Privilege::{privilege}, audit: AuditKind::{audit}, changes: Changes::{changes},
        may_repeat: {repeat}, names_keys: {keys}, may_delay: {delay}, may_block: {blocks}, for_learners: {learner},
        proxy: ProxyRoute::{proxy} }},",
        variant(call)
    )
}

/// The constants of the crate `client`.
pub fn client(calls: &[Call]) -> String {
    let (mut methods, mut streams) = (String::new(), String::new());
    for call in calls {
        let Call { path, repeat, rpc, .. } = call;
        let head = format!("/// `{path}`\npub const {}", call.name.to_shouty_snake_case());
        if rpc.server_streams {
            streams += &format!("{head}: &str = {path:?};\n");
        } else {
            let (request, response) = (message(&rpc.request, &rpc.package), message(&rpc.response, &rpc.package));
            methods += &format!("{head}: Method<{request}, {response}> = Method::new({path:?}, {repeat});\n");
        }
    }
    format!(
        "/// The unary methods.\npub mod methods {{ use crate::Method;\n\n{methods} }}\n\n\
         /// The paths of the streaming methods.\npub mod streams {{\n{streams} }}"
    )
}

/// The function of the crate `grpc` that hands each call to its handler.
pub fn dispatch(calls: &[Call]) -> String {
    let arm = |call: &Call| {
        let serve = match call.handler.split_once('.') {
            None => format!("self.{}(request, call)", call.handler),
            Some((service, function)) => {
                let form = if call.rpc.server_streams { "stream" } else { "unary" };
                format!("self.{form}(request, call, &self.{service}, |it, request| Box::pin(it.{function}(request)))")
            }
        };
        format!("Method::{} => {serve},", variant(call))
    };
    format!(
        "use crate::Services;
        use crate::call::ResponseFuture;
        use crate::call::lifecycle::Call;
        use crate::handlers::HttpRequest;
        use proto::calls::Method;

        impl Services {{
            pub(crate) fn call_handler(&self, request: HttpRequest, call: Call) -> ResponseFuture {{
                match call.method() {{ {} }}
            }}
        }}",
        calls.iter().map(arm).collect::<String>()
    )
}

fn variant(call: &Call) -> String {
    call.name.to_upper_camel_case()
}

/// The Rust path of a message that is named within `package`.
fn message(name: &str, package: &str) -> String {
    let (package, name) = name.trim_start_matches('.').rsplit_once('.').unwrap_or((package, name));
    let module = if package == "grpc.health.v1" { "health" } else { package };
    format!("proto::{module}::{}", name.to_upper_camel_case())
}
