//! Asks the given endpoints, then the members about which those know too little, and finally checks all of them.

use cli::exit::Exit;
use diagnosis::facts::{EndpointCheck, is_same};
use futures_util::future::join_all;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{ClusterFacts, Diagnosis, FailedEndpoint, MemberFacts};

use super::endpoint::{self, Answer, NoAnswer};
use crate::context::Context;

pub struct Survey {
    pub facts: ClusterFacts,
    /// By endpoint.
    pub answers: Vec<(String, Answer)>,
}

impl Survey {
    /// With `asks_all`, also members whose facts are known.
    pub async fn take(ctx: &Context, asks_all: bool) -> Result<Survey, Exit> {
        let mut survey = Survey { facts: ClusterFacts::default(), answers: Vec::new() };
        let answers = join_all(ctx.endpoints().iter().map(|endpoint| endpoint::ask(ctx, endpoint))).await;
        let mut failures = Vec::new();
        for (endpoint, answer) in ctx.endpoints().iter().cloned().zip(answers) {
            match answer {
                Ok(answer) => survey.add(endpoint, answer).map_err(Exit::error)?,
                Err(error) => failures.push((endpoint, error)),
            }
        }
        let has_late_login = failures.iter().any(|(_, error)| error.is_late_login());
        if survey.answers.is_empty() && !has_late_login {
            return Err(Exit::error(no_answer(&failures)));
        }
        let failed = |(endpoint, error): (String, NoAnswer)| FailedEndpoint {
            endpoint,
            error: error.to_string(),
            login_timed_out: error.is_late_login(),
        };
        survey.facts.failed_endpoints.extend(failures.into_iter().map(failed));
        survey.ask_others(ctx, asks_all).await;
        if survey.facts.members.is_empty() && survey.facts.facts.iter().any(|facts| facts.leader != 0) {
            return Err(Exit::error(
                "no endpoint tells the list of members; name a voting member, and a user if there are any",
            ));
        }
        // Without a majority, and a leader that can write, more attempts would only time out.
        let Diagnosis { leader, voters, voters_up, .. } = diagnosis::diagnose(&survey.facts);
        let own_write =
            survey.facts.facts.iter().find(|facts| facts.id == leader).and_then(|facts| facts.write.as_ref());
        if leader != 0 && 2 * voters_up > voters && own_write.is_none_or(|attempt| !attempt.has_failed()) {
            super::endpoint_checks::run(ctx, &mut survey.facts, &survey.answers).await;
            // Beside a critical fault, this would mostly wait for its timeout.
            if !diagnosis::diagnose(&survey.facts).findings.iter().any(|finding| finding.critical) {
                super::largest_write::try_links(&mut survey.facts, &survey.answers).await;
            }
        }
        Ok(survey)
    }

    fn add(&mut self, endpoint: String, answer: Answer) -> Result<(), String> {
        let differs =
            |known: &Answer| known.cluster_id != answer.cluster_id && known.cluster_id.min(answer.cluster_id) != 0;
        if let Some((other, known)) = self.answers.iter().find(|(_, known)| differs(known)) {
            if answer.lists(other) || known.lists(&endpoint) {
                self.facts.split_has_other_id = true;
                self.facts.split_endpoints.push(endpoint);
                return Ok(());
            }
            return Err(format!(
                "{endpoint} belongs to the cluster {:x}, but {other} to {:x}; examine them one at a time",
                answer.cluster_id, known.cluster_id
            ));
        }
        let is_split = |known: &Answer| known.excludes(&answer) || answer.excludes(known) || answer.is_twin_of(known);
        if self.answers.iter().any(|(_, known)| is_split(known)) {
            self.facts.split_endpoints.push(endpoint);
            return Ok(());
        }
        diagnosis::facts::merge(&mut self.facts, answer.facts.clone());
        self.answers.push((endpoint, answer));
        Ok(())
    }

    async fn ask_others(&mut self, ctx: &Context, asks_all: bool) {
        let has_answered = |id| self.answers.iter().any(|(_, answer)| answer.member_id == id);
        let lacks_passwords = self.facts.facts.iter().all(|facts| facts.passwords.is_none());
        let asks_all = asks_all || (lacks_passwords && self.facts.facts.iter().any(|facts| facts.has_users));
        let is_known =
            |id| !asks_all && self.facts.facts.iter().any(|facts| facts.id == id && facts.detail() == Detail::All);
        let others = self.facts.members.iter().filter(|member| !has_answered(member.id) && !is_known(member.id));
        let urls = others.flat_map(|member| member.client_urls.iter().map(|url| (member.id, url.clone())));
        // A password that has gone over TLS so far is not sent without.
        let has_tls = endpoint::has_tls(ctx);
        let urls: Vec<_> = urls.filter(|(_, url)| !(has_tls && url.starts_with("http:"))).collect();
        let ask =
            async |url: &String| match self.facts.failed_endpoints.iter().find(|failed| is_same(&failed.endpoint, url))
            {
                // It is reported as a failed endpoint, so it must not count as silent below.
                Some(failed) => Err(NoAnswer::Other(failed.error.clone())),
                None => endpoint::ask(ctx, url).await,
            };
        let answers = join_all(urls.iter().map(|(_, url)| ask(url))).await;
        for ((id, url), answer) in urls.into_iter().zip(answers) {
            let is_silent = matches!(answer, Err(NoAnswer::NoConnection));
            // A URL such as `http://localhost:2379` leads to another member on each machine.
            let answer = answer
                .map_err(|error| error.to_string())
                .and_then(|answer| Some(answer).filter(|it| it.member_id == id).ok_or("another member answers".into()));
            if let Err(reason) = answer.and_then(|answer| self.add(url.clone(), answer)) {
                // A second attempt would only take more time.
                if is_silent {
                    let error = reason.clone();
                    self.facts.trials.push(EndpointCheck {
                        member_id: id,
                        endpoint: url.clone(),
                        error,
                        ..EndpointCheck::default()
                    });
                }
                diagnosis::facts::add(
                    &mut self.facts,
                    MemberFacts { id, error: format!("{url}: {reason}"), ..MemberFacts::default() },
                );
            }
        }
    }

    /// The endpoints at which a command can work; if possible not that of the member which it is about.
    pub fn working_endpoints(&self, about: u64) -> Vec<&str> {
        let is_voter = |id| self.facts.members.iter().any(|member| member.id == id && !member.is_learner);
        let works = |id| is_voter(id) && self.facts.facts.iter().any(|facts| facts.id == id && facts.leader != 0);
        let answered = self.answers.iter().map(|(endpoint, answer)| (answer.member_id, endpoint));
        let advertised =
            self.facts.members.iter().flat_map(|member| member.client_urls.iter().map(|url| (member.id, url)));
        let usable = |id| works(id) && id != about;
        let mut endpoints: Vec<_> = answered.filter(|(id, _)| usable(*id)).collect();
        if endpoints.is_empty() {
            endpoints.extend(advertised.filter(|(id, _)| usable(*id)));
        }
        endpoints.into_iter().map(|(_, endpoint)| endpoint.as_str()).collect()
    }
}

fn no_answer(failures: &[(String, NoAnswer)]) -> String {
    let lines: String = failures.iter().map(|(endpoint, error)| format!("\n  {endpoint}: {error}")).collect();
    let advice = match failures {
        [(_, NoAnswer::Proxy)] => "",
        _ if failures.iter().any(|(_, error)| error.refusal().is_some()) => {
            "\nThe cluster has users: check --user and the password."
        }
        _ => {
            "\nCheck --endpoints and the flags for TLS. A member that has started without a majority answers no client until it\n\
             has a leader: start the other members, and read its log."
        }
    };
    let silent = failures.iter().filter(|(_, error)| matches!(error, NoAnswer::NoConnection));
    let handshake_advice = diagnosis::handshake_advice(silent.map(|(endpoint, _)| endpoint)).replacen(' ', "\n", 1);
    format!("no endpoint gives a diagnosis:{lines}{advice}{handshake_advice}")
}
