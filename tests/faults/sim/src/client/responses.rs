//! Delivery of responses from members to the clients.

use std::time::Duration;

use node::NodeResponse;
use proto::etcdserverpb::{RangeResponse, ResponseHeader, TxnResponse, response_op};
use proto::mvccpb::KeyValue;
use state::{ApplyError, ApplyResponse};
use testkit::history::Invocation;

use super::{Op, PendingRequest};
use crate::check::Response;
use crate::event_counts::EventKind;
use crate::options::InjectedBug;
use crate::scenario::CallResult;
use crate::simulation::{MemberEvent, Requester, SimEvent, Simulation};

fn revision(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}

/// The pairs found by the only range in the other branch of a transaction.
fn found_in_range(txn: &TxnResponse) -> Vec<KeyValue> {
    let ranges = txn.responses.iter().filter_map(|response| match &response.response {
        Some(response_op::Response::ResponseRange(range)) => Some(range.kvs.clone()),
        _ => None,
    });
    ranges.flatten().collect()
}

impl Simulation {
    fn requester(&mut self, member: usize, ticket: u64) -> Option<Requester> {
        let running = self.hosts[member].running.as_mut()?;
        running.writes.remove(&ticket);
        running.waiting.remove(&ticket)
    }

    /// The client with its pending request, if it still waits for this response.
    fn client_waits(&mut self, requester: Requester) -> Option<(usize, PendingRequest)> {
        let (Requester::Client { client, op } | Requester::KeepAlive { client, op, .. }) = requester else {
            return None;
        };
        Some((client, self.clients[client].pending.take_if(|pending| pending.op_number == op)?))
    }

    /// Handles a response by the node itself.
    pub fn node_replied(&mut self, member: usize, ticket: u64, outcome: &NodeResponse) {
        if *outcome == NodeResponse::Lost {
            return self.schedule_member_event(member, Duration::ZERO, MemberEvent::Repeat(ticket));
        }
        let Some(requester) = self.requester(member, ticket) else { return };
        match requester {
            Requester::Operator => self.operator_response(outcome),
            Requester::Scenario => {
                self.scenario_results.insert(ticket, CallResult::Node(outcome.clone()));
            }
            Requester::Client { client, op } => self.client_request_lost(client, op),
            Requester::KeepAlive { client, op, lease } => {
                self.handle_keep_alive_response(member, client, op, lease, outcome)
            }
        }
    }

    fn handle_keep_alive_response(
        &mut self,
        member: usize,
        client: usize,
        op: u64,
        lease: i64,
        outcome: &NodeResponse,
    ) {
        match outcome {
            NodeResponse::LeaseRenewed { ttl_secs: Some(ttl_secs) } => {
                self.leases.renewed_by_client(lease, *ttl_secs, self.schedule.now());
            }
            NodeResponse::NotLeader { leader } => {
                self.statistics.counts.one(EventKind::KeepAliveForwarded);
                let leader = self.host_by_id.get(leader).copied().filter(|leader| *leader != member);
                if let Some(leader) = leader
                    && self.network.passes(member, leader)
                    && self.network.passes(leader, member)
                    && let Some(delay) = self.network.arrivals(&mut self.rng, false).pop()
                {
                    let forwarded = SimEvent::KeepAlive { client, op, member: leader, lease };
                    return self.schedule.after(delay, forwarded);
                }
            }
            _ => {}
        }
        self.client_request_lost(client, op);
    }

    /// Handles a linearizable read that can now be served.
    pub fn read(&mut self, member: usize, ticket: u64) {
        let Some(requester) = self.requester(member, ticket) else { return };
        if requester == Requester::Scenario {
            self.scenario_results.insert(ticket, CallResult::ReadReady);
            return;
        }
        let Some((number, pending)) = self.client_waits(requester) else { return };
        let Op::Range(request) = pending.op else { return };
        self.fail_read(member);
        let Some(running) = &self.hosts[member].running else { return };
        let response = match running.booted.reader.view().range_response(&request) {
            Ok(response) => response,
            Err(error) => {
                let host = &self.hosts[member];
                assert!(host.disk_may_fail() || (host.damage.has_any && error.is_damage()), "{}: {error}", host.name);
                self.statistics.counts.one(EventKind::ReadRefused);
                if self.options.injected_bug != Some(InjectedBug::ReadErrorTreatedAsEmpty) {
                    return self.schedule_next_request(number);
                }
                let header = Some(running.booted.reader.view().header());
                Ok(RangeResponse { header, ..RangeResponse::default() })
            }
        };
        // compacted in the meantime, or ahead of this member
        let Ok(response) = response else { return self.schedule_next_request(number) };
        let client = &mut self.clients[number];
        for kv in &response.kvs {
            client.seen.insert(kv.key.clone(), kv.mod_revision);
        }
        if response.kvs.is_empty() {
            client.seen.remove(&request.key);
        }
        let revision = revision(&response.header);
        let response = Response::Range { request, kvs: response.kvs, revision };
        self.handle_response(number, &pending.invocation, &response);
    }

    /// Handles a response from the applier.
    pub fn applier_replied(&mut self, member: usize, ticket: u64, reply: Result<ApplyResponse, ApplyError>) {
        let Some(requester) = self.requester(member, ticket) else { return };
        if requester == Requester::Scenario {
            self.scenario_results.insert(ticket, CallResult::Applied(reply));
            return;
        }
        if requester == Requester::Operator {
            return self.operator_finished();
        }
        let Some((number, pending)) = self.client_waits(requester) else { return };
        let response = match (pending.op, reply) {
            (Op::Put { key, value, .. }, Ok(ApplyResponse::Put(put))) => {
                Some(Response::Put { key, value, revision: revision(&put.header) })
            }
            (Op::Delete { key }, Ok(ApplyResponse::DeleteRange(delete))) => {
                Some(Response::Delete { key, deleted: delete.deleted, revision: revision(&delete.header) })
            }
            (Op::Swap { key, value, seen }, Ok(ApplyResponse::Txn(txn))) => {
                let revision = revision(&txn.header);
                Some(match txn.succeeded {
                    true => Response::Put { key, value, revision },
                    false => Response::ComparisonFailed { key, seen, found: found_in_range(&txn), revision },
                })
            }
            _ => None,
        };
        match response {
            Some(response) => self.handle_response(number, &pending.invocation, &response),
            None => self.schedule_next_request(number),
        }
    }

    fn handle_response(&mut self, number: usize, invocation: &Invocation, response: &Response) {
        if let Response::Put { key, revision, .. } = response {
            self.clients[number].seen.insert(key.clone(), *revision);
        }
        self.history.check_response(invocation, response, &self.consensus.model);
        self.clients[number].responses += 1;
        self.schedule_next_request(number);
    }
}
