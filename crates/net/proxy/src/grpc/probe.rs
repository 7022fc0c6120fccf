//! Finds out how well a member serves.
//!
//! The probe is gRPC's health check with the requirement of a leader. It needs no login and causes no work for other members.
//! Learners and members without a leader refuse it.

use std::sync::Weak;
use std::time::Duration;

use client::Connection;
use client::rpc::health::health_client::HealthClient;
use proto::health::HealthCheckRequest;
use proto::health::health_check_response::ServingStatus;
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::members::{Health, Member, Members};
use super::route::HAS_LEADER;

pub const INTERVAL: Duration = Duration::from_millis(500);
const DOUBTFUL_AFTER: Duration = Duration::from_secs(1);
const SILENT_AFTER: Duration = Duration::from_secs(4);
/// How often to check whether an attempt to connect has failed.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Ends when the member is no longer among the endpoints, and no call uses it.
pub async fn run(members: Weak<Members>, member: Weak<Member>) {
    while let Some((members, member)) = members.upgrade().zip(member.upgrade()) {
        let has_no_alternative = members.all().iter().all(|other| std::ptr::eq(&**other, &*member));
        let health = if has_no_alternative { Health::Serving } else { rate(&members, &member).await };
        members.report(&member, health);
        sleep(INTERVAL).await;
    }
}

async fn rate(members: &Members, member: &Member) -> Health {
    let mut answer = std::pin::pin!(ask(member));
    if let Ok(health) = timeout(DOUBTFUL_AFTER, &mut answer).await {
        return health;
    }
    members.report(member, member.health().max(Health::Doubtful));
    timeout(SILENT_AFTER - DOUBTFUL_AFTER, answer).await.map_or(Health::Silent, |late| late.max(Health::Doubtful))
}

async fn ask(member: &Member) -> Health {
    let client = &member.own_client;
    let connection = loop {
        match timeout(LOOK_INTERVAL, client.connection()).await {
            Ok(connection) => break connection,
            Err(_elapsed) if client.last_failure().is_some() => return Health::Silent,
            Err(_elapsed) => {}
        }
    };
    check(&connection).await.unwrap_or_else(|status| {
        // Any other answer shows that something serves there, such as a proxy without the health service.
        let is_unavailable = client.report_failure(&connection, &status).1.code() == Code::Unavailable;
        Health::of_refusal(status.message()).unwrap_or(if is_unavailable { Health::Silent } else { Health::Serving })
    })
}

async fn check(connection: &Connection) -> Result<Health, Status> {
    let mut request = Request::new(HealthCheckRequest::default());
    request.metadata_mut().insert(HAS_LEADER, MetadataValue::from_static("true"));
    let response = HealthClient::new(connection.channel.clone()).check(request).await?.into_inner();
    Ok(if response.status == ServingStatus::NotServing as i32 { Health::Doubtful } else { Health::Serving })
}
