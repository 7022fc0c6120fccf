//! A simulated network: each member has its own network namespace, connected by a veth pair to a bridge, on which the
//! tests run. Packets between two members are dropped by a firewall in the receiver's namespace, so the tests can always
//! reach each member. Needs root. All names contain the process id, so that the next run can remove what a killed one
//! left.

use crate::BoxError;
use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use testkit::faults::firewall;

/// Namespaces are named `quorate-PID-NUMBER`, bridges `qb-PID`, and the bridge's ends of the veth pairs
/// `qv-PID-NUMBER`.
const NAMESPACE: &str = "quorate-";
const BRIDGE: &str = "qb-";

/// The loss of packets from one member to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    All,
    /// In percent.
    Some(u8),
}

/// Removed when dropped.
#[derive(Debug)]
pub struct Network {
    pid: u32,
    size: usize,
    /// The losses at each receiver, by sender.
    lost: Vec<BTreeMap<usize, Loss>>,
}

impl Network {
    /// Creates namespaces for members 0 to `size - 1`.
    pub fn new(size: usize) -> Result<Network, BoxError> {
        sweep()?;
        let mut network = Network { pid: std::process::id(), size: 0, lost: vec![BTreeMap::new(); size] };
        let bridge = network.bridge();
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        ip(&["address", "add", &format!("{}/24", network.tests()), "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;
        for member in 0..size {
            network.add(member)?;
        }
        Ok(network)
    }

    fn add(&mut self, member: usize) -> Result<(), BoxError> {
        let (space, end) = (self.namespace(member), self.end(member));
        ip(&["netns", "add", &space])?;
        self.size = member + 1;
        ip(&["link", "add", &end, "type", "veth", "peer", "name", "eth0", "netns", &space])?;
        ip(&["link", "set", &end, "master", &self.bridge(), "up"])?;
        ip(&["-n", &space, "address", "add", &format!("{}/24", self.address(member)), "dev", "eth0"])?;
        ip(&["-n", &space, "link", "set", "eth0", "up"])?;
        ip(&["-n", &space, "link", "set", "lo", "up"])
    }

    fn bridge(&self) -> String {
        format!("{BRIDGE}{}", self.pid)
    }

    /// The bridge's end of a member's veth pair.
    fn end(&self, member: usize) -> String {
        format!("qv-{}-{member}", self.pid)
    }

    pub fn namespace(&self, member: usize) -> String {
        format!("{NAMESPACE}{}-{member}", self.pid)
    }

    /// The address of a member.
    pub fn address(&self, member: usize) -> String {
        format!("{}.{}", self.subnet(), member + 1)
    }

    /// The address of the tests on the bridge.
    fn tests(&self) -> String {
        format!("{}.254", self.subnet())
    }

    fn subnet(&self) -> String {
        format!("10.{}.{}", 100 + self.pid / 250 % 100, self.pid % 250)
    }

    /// Sets the loss of packets from one member to another. [`Network::apply`] makes it effective.
    pub fn lose(&mut self, from: usize, to: usize, loss: Loss) {
        if from != to {
            self.lost[to].insert(from, loss);
        }
    }

    /// Drops all packets between members of `side` and the others.
    pub fn split(&mut self, side: &[usize]) {
        for inside in side {
            for outside in (0..self.size).filter(|member| !side.contains(member)) {
                self.lose(*inside, outside, Loss::All);
                self.lose(outside, *inside, Loss::All);
            }
        }
    }

    /// Ends all losses.
    pub fn heal(&mut self) -> Result<(), BoxError> {
        self.lost.iter_mut().for_each(BTreeMap::clear);
        self.apply()
    }

    /// Makes the changes effective.
    pub fn apply(&self) -> Result<(), BoxError> {
        for (member, lost) in self.lost.iter().enumerate() {
            let rules = Vec::from_iter(lost.iter().map(|(from, loss)| match loss {
                Loss::All => format!("from={}", self.address(*from)),
                Loss::Some(percent) => format!("from={} percent={percent}", self.address(*from)),
            }));
            firewall(&["--namespace", &self.namespace(member), "--on-arrival", "set", "losses"], &rules)?;
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for member in 0..self.size {
            // Removing the namespace also removes the pair, but only some time later.
            report(ip(&["link", "delete", &self.end(member)]));
            report(ip(&["netns", "delete", &self.namespace(member)]));
        }
        report(ip(&["link", "delete", &self.bridge()]));
    }
}

fn report(done: Result<(), BoxError>) {
    if let Err(failure) = done {
        eprintln!("cannot remove the network: {failure}");
    }
}

/// Removes the networks of processes that have ended.
fn sweep() -> Result<(), BoxError> {
    let output = Command::new("ip").args(["netns", "list"]).output()?;
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Some(name) = line.split_whitespace().next() else { continue };
        let Some(pid) = name.strip_prefix(NAMESPACE).and_then(|rest| rest.split('-').next()) else { continue };
        if crate::cluster::alive(pid) {
            continue;
        }
        ip(&["netns", "delete", name])?;
        // Only the first of its namespaces finds the bridge.
        let _gone = Command::new("ip").args(["link", "delete", &format!("{BRIDGE}{pid}")]).output()?;
    }
    Ok(())
}

fn ip(words: &[&str]) -> Result<(), BoxError> {
    let output = Command::new("ip").args(words).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("ip {}: {}", words.join(" "), String::from_utf8_lossy(&output.stderr).trim()).into())
}
