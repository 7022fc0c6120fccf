//! Asks the running members, as root. Each question makes new connections, because members restart in between.

use std::time::Duration;

use cli::exit::Exit;
use client::{Client, Config, Credentials, Method, methods};
use ctl_common::views;
use futures_util::future::join_all;
use gotext::Url;
use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb::{AuthenticateRequest, Member, MemberListRequest, ResponseHeader, StatusRequest};
use proto::quoratepb::{ArchiveStatusRequest, ArchiveStatusResponse, MemberReadiness, ReadinessRequest};
use proto::states;
use tokio::time::{Instant, timeout};

use super::directory::{Directory, ROOT_PASSWORD};
use super::files;
use super::member_config;
use super::rounds::Port;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(6);
/// A member answers only after it has given up on those that hang.
const READINESS_TIMEOUT: Duration = Duration::from_secs(20);

/// Why the archive lacks recent writes.
pub enum ArchiveProblem {
    Failing(String),
    NoWriter,
    NoSnapshot,
    Behind,
}

impl ArchiveProblem {
    /// Whether it usually ends by itself.
    pub fn is_passing(&self) -> bool {
        matches!(self, ArchiveProblem::NoSnapshot | ArchiveProblem::Behind)
    }
}

impl std::fmt::Display for ArchiveProblem {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            ArchiveProblem::Failing(why) => why,
            ArchiveProblem::NoWriter => "no member that answers writes it",
            ArchiveProblem::NoSnapshot => "it lacks a full snapshot",
            ArchiveProblem::Behind => "it is more than a minute behind",
        })
    }
}

/// Why a member has not answered a call.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{0}")]
    NoConnection(String),
    #[error(transparent)]
    Call(client::Error),
}

/// No member has answered. Has the failure that says most.
#[derive(Debug, thiserror::Error)]
#[error("no member answers ({url}: {failure})")]
struct NoAnswer {
    url: Url,
    failure: Failure,
}

impl From<NoAnswer> for String {
    fn from(error: NoAnswer) -> String {
        error.to_string()
    }
}

pub struct Live {
    runtime: tokio::runtime::Runtime,
    urls: Vec<Url>,
    connector: tls::Connector,
    /// For members that take no certificate as a login.
    password: Option<String>,
    /// Where the directory expects the archive, without secrets.
    archive_urls: Vec<String>,
}

impl Live {
    pub fn new(directory: &Directory) -> Result<Live, Exit> {
        let context = directory.operator().join(ctl_common::contexts::FILE);
        let keys = member_config::keys(&files::read(&context)?)?;
        let file = |key: &str| context.with_file_name(keys.get(key).and_then(|path| path.as_str()).unwrap_or(key));
        let settings =
            tls::Settings { trusted_ca: file("cacert"), cert: file("cert"), key: file("key"), ..Default::default() };
        let password = files::read(&directory.members[0].path.join(ROOT_PASSWORD)).ok();
        let archive_urls = directory.members.iter().filter_map(|member| Some(member.settings().ok()?.archive?.url));
        Ok(Live {
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
            urls: directory.members.iter().map(|member| member.urls(Port::Client)[0].clone()).collect(),
            archive_urls: archive_urls.map(|url| archivestore::display_url(&url)).collect(),
            connector: client::connector(&settings)?,
            password: password.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()),
        })
    }

    /// Also asks these members, which the directory may lack.
    pub fn including(mut self, members: &[Member]) -> Live {
        for member in members {
            // A member announces its client URLs only after its start. `init` uses the standard ports.
            let assumed = member.peer_urls.first().map(|url| url.replace(":2380", ":2379"));
            let url = member.client_urls.first().cloned().or(assumed).and_then(|url| usertext::parse_url(&url).ok());
            self.urls.extend(url.filter(|url| !self.urls.contains(url)));
        }
        self
    }

    /// Who is ready, as `etcdctl member can-stop` sees it.
    pub fn readiness(&self) -> Result<Vec<MemberReadiness>, String> {
        let mut views = self.ask(&methods::READINESS, &ReadinessRequest {}, READINESS_TIMEOUT)?.into_iter();
        let first = views.next().expect("there is an answer");
        Ok(views::combine(first, views))
    }

    /// The present members. Fails unless the cluster has a majority that works.
    pub fn members(&self) -> Result<Vec<Member>, String> {
        let mut lists = self.ask(&methods::MEMBER_LIST, &MemberListRequest { linearizable: true }, CALL_TIMEOUT)?;
        Ok(lists.swap_remove(0).members)
    }

    /// The number of voters in the list of each member that answers. A member needs no majority for that.
    pub fn known_sizes(&self) -> Vec<usize> {
        let lists = self.ask(&methods::MEMBER_LIST, &MemberListRequest { linearizable: false }, CALL_TIMEOUT);
        let voters = |members: &[Member]| members.iter().filter(|member| !member.is_learner).count();
        lists.iter().flatten().map(|list| voters(&list.members)).filter(|count| *count > 0).collect()
    }

    /// The header of the member with the highest revision, if any answers.
    pub fn newest(&self) -> Option<ResponseHeader> {
        let answers = self.ask(&methods::STATUS, &StatusRequest {}, CALL_TIMEOUT).ok()?;
        answers.into_iter().filter_map(|status| status.header).max_by_key(|header| header.revision)
    }

    /// What is wrong with the archive, as the members see it. Fails if none answers.
    pub fn archive_problem(&self) -> Result<Option<ArchiveProblem>, String> {
        let mut answers = self.ask(&methods::ARCHIVE_STATUS, &ArchiveStatusRequest {}, CALL_TIMEOUT)?;
        // A machine that has missed a restore answers for the old cluster, whose revision is lower.
        let cluster_id = |status: &ArchiveStatusResponse| status.header.map(|header| header.cluster_id);
        let newest =
            answers.iter().max_by_key(|status| status.header.map(|header| header.revision)).and_then(cluster_id);
        answers.retain(|status| cluster_id(status) == newest);
        let status = answers.into_iter().max_by_key(ArchiveStatusResponse::rank).expect("there is an answer");
        Ok(match status.problem() {
            _ if status.enabled && !self.archive_urls.contains(&status.url) => {
                let url = ctl_common::archive::shown(status.url.as_bytes());
                Some(ArchiveProblem::Failing(format!("the members write another archive, {url}")))
            }
            Some(states::ArchiveProblem::Failing(why)) => Some(ArchiveProblem::Failing(why.to_owned())),
            _ if !status.writing => Some(ArchiveProblem::NoWriter),
            Some(states::ArchiveProblem::Incomplete) => Some(ArchiveProblem::NoSnapshot),
            Some(states::ArchiveProblem::Behind) => Some(ArchiveProblem::Behind),
            None => None,
        })
    }

    /// Whether the cluster refuses the password with which members join.
    pub fn refuses_password(&self) -> bool {
        let Some(password) = self.password.clone() else { return false };
        let request = AuthenticateRequest { name: super::names::ROOT.into(), password };
        let Err(NoAnswer { failure, .. }) = self.ask(&methods::AUTHENTICATE, &request, CALL_TIMEOUT) else {
            return false;
        };
        matches!(failure, Failure::Call(error) if error.known() == Some(ClientError::AuthFailed))
    }

    /// Asks all members at once. There is at least one answer, or else the error that says most.
    fn ask<Req, Res>(&self, method: &Method<Req, Res>, request: &Req, limit: Duration) -> Result<Vec<Res>, NoAnswer>
    where
        Req: Message + Clone + 'static,
        Res: Message + Default + 'static,
    {
        let call = async |url: &Url, credentials: Option<Credentials>| {
            let tls = Some(self.connector.clone());
            let client =
                Client::new(Config { endpoints: vec![url.to_string()], tls, credentials, ..Config::default() })?;
            client.until(Some(Instant::now() + limit)).call(method, request.clone()).await
        };
        let ask_one = async |url: &Url| {
            // A client would try to connect again and again until its deadline.
            let connected = timeout(CONNECT_TIMEOUT, netio::connect_tcp(&url.authority, None)).await;
            let connected = connected.map_err(|_| Failure::NoConnection("no answer".to_owned()))?;
            connected.map_err(|error| Failure::NoConnection(error.to_string()))?;
            let answer = match (call(url, None).await, &self.password) {
                (Err(error), Some(password)) if error.known() == Some(ClientError::UserEmpty) => {
                    call(url, Some(Credentials { user: super::names::ROOT.to_owned(), password: password.clone() }))
                        .await
                }
                (answer, _) => answer,
            };
            answer.map_err(Failure::Call)
        };
        let results: Vec<Result<Res, Failure>> = self.runtime.block_on(join_all(self.urls.iter().map(&ask_one)));
        if results.iter().any(Result::is_ok) {
            return Ok(results.into_iter().flatten().collect());
        }
        let failures = self.urls.iter().zip(results).filter_map(|(url, result)| Some((url, result.err()?)));
        // A member that is down must not hide why the others refuse the call.
        let (url, failure) =
            failures.min_by_key(|(_, failure)| matches!(failure, Failure::NoConnection(_))).expect("there is a member");
        Err(NoAnswer { url: url.clone(), failure })
    }
}

/// Repeats an attempt until the time is over, and says what it waits for.
pub fn retry<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T, String>) -> Result<T, String> {
    /// Most waits are shorter, and need no explanation.
    const QUIET: Duration = Duration::from_secs(10);
    const PAUSE: Duration = Duration::from_millis(500);
    let (began, mut said) = (std::time::Instant::now(), String::new());
    loop {
        match attempt() {
            Err(why) if began.elapsed() < limit => {
                if began.elapsed() >= QUIET && why != said {
                    cli::errln!("Waiting: {why}");
                    said = why;
                }
                std::thread::sleep(PAUSE);
            }
            result => return result,
        }
    }
}
