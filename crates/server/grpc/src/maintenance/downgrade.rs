//! The Downgrade call: lowers the cluster version by one minor version, or checks whether that is possible.

use access::Credentials;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::errors::ClientError;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::{DowngradeRequest, DowngradeResponse};
use proto::membershippb::DowngradeInfoSetRequest;
use state::Version;
use state::versions::parse_target;
use telemetry::metrics::Op;

/// Serves one call whose caller is authorized.
pub async fn serve(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: &DowngradeRequest,
) -> Result<DowngradeResponse, Failure> {
    let cluster = match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate) => validate(handle, &request.version).await?.cluster,
        Ok(DowngradeAction::Enable) => {
            let Plan { cluster, target } = validate(handle, &request.version).await?;
            propose(handle, credentials, DowngradeInfoSetRequest { enabled: true, ver: target.to_string() }).await?;
            cluster
        }
        Ok(DowngradeAction::Cancel) => cancel(handle, credentials).await?,
        Err(_) => return Err(ClientError::UnknownMethod.into()),
    };
    let view = handle.view();
    let header = Some(handle.header(&view, view.kv().revision()));
    // etcd up to 3.5 includes the patch number.
    let version = match handle.version() < Version::V3_6 {
        true => cluster.to_string(),
        false => format!("{}.{}", cluster.major, cluster.minor),
    };
    Ok(DowngradeResponse { header, version })
}

/// A valid downgrade.
struct Plan {
    cluster: Version,
    target: Version,
}

async fn validate(handle: &MemberHandle, wanted: &str) -> Result<Plan, Failure> {
    let target = parse_target(wanted)?;
    handle.view().versions().cluster.ok_or(ClientError::ClusterVersionUnavailable)?;
    handle.read_index().await?;
    let cluster = handle.view().versions().check_downgrade(target)?;
    Ok(Plan { cluster, target })
}

async fn cancel(handle: &MemberHandle, credentials: &Credentials) -> Result<Version, Failure> {
    handle.read_index().await?;
    let versions = handle.view().versions();
    let cluster = versions.cluster.ok_or(ClientError::ClusterVersionUnavailable)?;
    if versions.check_cancel(handle.version())? {
        propose(handle, credentials, DowngradeInfoSetRequest { enabled: false, ver: String::new() }).await?;
    }
    Ok(cluster)
}

async fn propose(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: DowngradeInfoSetRequest,
) -> Result<(), Failure> {
    credentials
        .propose(handle, Op::DowngradeInfoSet, |entry| entry.downgrade_info_set = Some(request))
        .await
        .map(|_| ())
}
