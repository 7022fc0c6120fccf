//! Gives the servers of a measurement the [production configuration](testkit::production), and lets this program call them as root.

use crate::BoxError;
use crate::cluster::{HTTP_FLAG, separate_http};
use crate::grpc::{ClientCertificate, Connection};
use crate::usage::Usage;
use prost::Message;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, RangeRequest,
};
use std::time::Duration;
use testkit::cluster::{Cluster, Member};
use testkit::production::ClientFiles;

/// The name of the user, and of its role.
const ROOT: &str = "root";
/// Members are at rest if each uses at most this CPU time in a second. One check of a password takes twice as much.
const REST_CPU_PER_SEC: Duration = Duration::from_millis(30);
const REST_WAIT_SECS_MAX: u32 = 10;

/// While it exists, each connection of this program presents root's certificate. So there can be only one at a time.
pub struct Production {
    _certificate: ClientCertificate,
    configuration: testkit::production::Production,
}

impl Production {
    /// Uses the `etcdutl` beside this program, because the measured server may be etcd.
    pub fn init() -> Result<Production, BoxError> {
        let etcdutl = std::env::current_exe()?.with_file_name("etcdutl");
        if !etcdutl.is_file() {
            return Err(format!("{} is missing; build it with -p quorate -p bench", etcdutl.display()).into());
        }
        let configuration = testkit::production::Production::init(&etcdutl, &["127.0.0.1"])?;
        let ClientFiles { cert, key, .. } = configuration.client_files();
        Ok(Production { _certificate: ClientCertificate::present(cert, key)?, configuration })
    }

    /// Must precede the first start. [`Production::enable_auth`] must follow it.
    pub fn configure(&self, cluster: &mut Cluster) -> Result<(), BoxError> {
        self.configuration.configure(cluster)?;
        cluster.members_mut().try_for_each(|member| self.separate_http(member))
    }

    /// Must precede [`crate::cluster::announce`] and the start.
    pub fn configure_learner(&self, learner: &mut Member, cluster: &Cluster) -> Result<(), BoxError> {
        self.configuration.configure_newcomer(learner, cluster)?;
        self.separate_http(learner)
    }

    pub fn client_files(&self) -> ClientFiles {
        self.configuration.client_files()
    }

    /// Does for etcd what Quorate does by itself at its start. Fails unless authentication is on afterwards. It can be repeated.
    pub async fn enable_auth(&self, url: &str) -> Result<(), BoxError> {
        let connection = Connection::open(url).await?;
        if has_auth(&connection).await? {
            return Ok(());
        }
        let password = self.configuration.root_password()?;
        let user = AuthUserAddRequest { name: ROOT.into(), password, ..Default::default() };
        change_auth(&connection, "UserAdd", &user).await?;
        change_auth(&connection, "RoleAdd", &AuthRoleAddRequest { name: ROOT.into() }).await?;
        let grant = AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
        change_auth(&connection, "UserGrantRole", &grant).await?;
        change_auth(&connection, "AuthEnable", &AuthEnableRequest {}).await?;
        if has_auth(&connection).await? { Ok(()) } else { Err("authentication is still off".into()) }
    }

    /// Old releases of etcd lack the flag.
    fn separate_http(&self, member: &mut Member) -> Result<(), BoxError> {
        if self.configuration.knows(&member.binary, HTTP_FLAG)? {
            member.flags.push(separate_http(member));
        }
        Ok(())
    }
}

/// Waits until the members have done the work that follows their start, such as hashing root's password. A short load would count
/// that as the cost of its requests. Members that don't come to rest are measured as they are.
pub async fn await_rest(cluster: &Cluster) -> Result<(), BoxError> {
    let cpu_times = || -> Result<Vec<Duration>, BoxError> {
        cluster.members().map(|member| Ok(Usage::of(member.pid()?)?.cpu)).collect()
    };
    for _ in 0..REST_WAIT_SECS_MAX {
        let before = cpu_times()?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        if cpu_times()?.into_iter().zip(before).all(|(after, before)| after - before <= REST_CPU_PER_SEC) {
            break;
        }
    }
    Ok(())
}

/// Only a member with authentication looks at tokens. etcd 3.4 has no call that asks for this state.
async fn has_auth(connection: &Connection) -> Result<bool, BoxError> {
    let read = async |connection: &Connection| {
        let probe = RangeRequest { key: "probe".into(), ..Default::default() };
        connection.call(&connection.route("/etcdserverpb.KV/Range")?, &probe).await
    };
    // Quorate answers this only after it has turned authentication on.
    read(connection).await?;
    match read(&connection.with_token("unknown")?).await {
        Ok(_) => Ok(false),
        Err(why) if why.to_string().contains("invalid auth token") => Ok(true),
        Err(why) => Err(why),
    }
}

async fn change_auth(connection: &Connection, method: &str, request: &impl Message) -> Result<(), BoxError> {
    match connection.call(&connection.route(&format!("/etcdserverpb.Auth/{method}"))?, request).await {
        Err(why) if !why.to_string().contains("already exists") => Err(format!("{method}: {why}").into()),
        _ => Ok(()),
    }
}
