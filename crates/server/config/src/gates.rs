//! Feature gates: features that can be enabled or disabled by name.

use std::fmt;

use super::number;
use super::{ConfigError, ValueError};

/// The maturity of a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maturity {
    Alpha,
    Beta,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    CompactHashCheck,
    FastLeaseKeepAlive,
    InitialCorruptCheck,
    LeaseCheckpoint,
    LeaseCheckpointPersist,
    PriorityRequest,
    SetMemberLocalAddr,
    StopGRPCServiceOnDefrag,
    TxnModeWriteWithSharedBuffer,
}

struct Row {
    gate: Gate,
    name: &'static str,
    stage: Maturity,
    default: bool,
}

const fn row(gate: Gate, name: &'static str, stage: Maturity, default: bool) -> Row {
    Row { gate, name, stage, default }
}

/// Sorted by name.
const ROWS: [Row; 9] = [
    row(Gate::CompactHashCheck, "CompactHashCheck", Maturity::Alpha, false),
    row(Gate::FastLeaseKeepAlive, "FastLeaseKeepAlive", Maturity::Beta, true),
    row(Gate::InitialCorruptCheck, "InitialCorruptCheck", Maturity::Alpha, false),
    row(Gate::LeaseCheckpoint, "LeaseCheckpoint", Maturity::Alpha, false),
    row(Gate::LeaseCheckpointPersist, "LeaseCheckpointPersist", Maturity::Alpha, false),
    row(Gate::PriorityRequest, "PriorityRequest", Maturity::Alpha, false),
    row(Gate::SetMemberLocalAddr, "SetMemberLocalAddr", Maturity::Alpha, false),
    row(Gate::StopGRPCServiceOnDefrag, "StopGRPCServiceOnDefrag", Maturity::Alpha, false),
    // The result of a transaction is the same either way. This implementation never copies the buffer.
    row(Gate::TxnModeWriteWithSharedBuffer, "TxnModeWriteWithSharedBuffer", Maturity::Beta, true),
];

const _: () = {
    let mut at = 0;
    while at < ROWS.len() {
        assert!(ROWS[at].gate as usize == at, "the rows are in the order of the gates");
        at += 1;
    }
};

/// The state of all gates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gates {
    on: [bool; ROWS.len()],
    /// The gates that were set by their own name.
    named: [bool; ROWS.len()],
    all_alpha: bool,
    all_beta: bool,
}

impl Default for Gates {
    fn default() -> Self {
        Self { on: ROWS.map_defaults(), named: [false; ROWS.len()], all_alpha: false, all_beta: false }
    }
}

trait Defaults {
    fn map_defaults(&self) -> [bool; ROWS.len()];
}

impl Defaults for [Row; ROWS.len()] {
    fn map_defaults(&self) -> [bool; ROWS.len()] {
        std::array::from_fn(|i| self[i].default)
    }
}

impl Gates {
    /// Parses `Name=bool,Name=bool`.
    pub fn parse(text: &str) -> Result<Gates, ValueError> {
        let mut gates = Gates::default();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let (name, value) = item.split_once('=').ok_or_else(|| ValueError::GateWithoutValue(item.to_owned()))?;
            let (name, value) = (name.trim(), value.trim());
            let on = number::parse_bool(value)
                .ok_or_else(|| ValueError::GateNotBool { name: name.to_owned(), value: value.to_owned() })?;
            match (name, ROWS.iter().position(|row| row.name == name)) {
                ("AllAlpha", _) => gates.all_alpha = on,
                ("AllBeta", _) => gates.all_beta = on,
                (_, Some(at)) => (gates.on[at], gates.named[at]) = (on, true),
                (_, None) => return Err(ValueError::UnknownGate(name.to_owned())),
            }
        }
        gates.set_unnamed(text);
        Ok(gates)
    }

    /// `AllAlpha` and `AllBeta` set all gates of their stage that were not set by name.
    fn set_unnamed(&mut self, text: &str) {
        let named = self.named;
        for (at, row) in ROWS.iter().enumerate().filter(|(at, _)| !named[*at]) {
            match row.stage {
                Maturity::Alpha if text.contains("AllAlpha=") => self.on[at] = self.all_alpha,
                Maturity::Beta if text.contains("AllBeta=") => self.on[at] = self.all_beta,
                _ => {}
            }
        }
    }

    pub fn enabled(&self, gate: Gate) -> bool {
        self.on[gate as usize]
    }

    /// The name of a gate, and whether it was set by that name.
    pub(super) fn word(&self, gate: Gate) -> (&'static str, bool) {
        (ROWS[gate as usize].name, self.named[gate as usize])
    }

    pub(super) fn switch(&mut self, gate: Gate, on: bool) {
        self.on[gate as usize] = on;
    }

    /// Name, stage and state of all gates, sorted by name. `AllAlpha` and `AllBeta` are included.
    pub fn all(&self) -> Vec<(&'static str, Maturity, bool)> {
        let mut all = vec![("AllAlpha", Maturity::Alpha, self.all_alpha), ("AllBeta", Maturity::Beta, self.all_beta)];
        all.extend(ROWS.iter().zip(self.on).map(|(row, on)| (row.name, row.stage, on)));
        all
    }

    /// Fails if the gates contradict each other.
    pub fn check(&self) -> Result<(), ConfigError> {
        if self.enabled(Gate::LeaseCheckpointPersist) && !self.enabled(Gate::LeaseCheckpoint) {
            return Err(ConfigError::Incomplete(
                "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
            ));
        }
        Ok(())
    }
}

impl fmt::Display for Gates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changed = ROWS.iter().zip(self.on).filter(|(row, on)| *on != row.default);
        let words: Vec<_> = changed.map(|(row, on)| format!("{}={on}", row.name)).collect();
        f.write_str(&words.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gates_are_set_by_name_and_by_stage() {
        let gates = Gates::parse("LeaseCheckpoint=true, LeaseCheckpointPersist=1").unwrap();
        assert!(gates.enabled(Gate::LeaseCheckpoint) && gates.enabled(Gate::LeaseCheckpointPersist));
        assert!(gates.enabled(Gate::FastLeaseKeepAlive), "on by default");
        assert_eq!(gates.check(), Ok(()));
        let gates = Gates::parse("AllAlpha=true,PriorityRequest=false,AllBeta=false").unwrap();
        assert!(gates.enabled(Gate::CompactHashCheck) && !gates.enabled(Gate::PriorityRequest));
        assert!(!gates.enabled(Gate::FastLeaseKeepAlive));
    }

    #[test]
    fn invalid_gates_are_refused_with_etcds_errors() {
        assert_eq!(Gates::parse("Nope=true").unwrap_err().to_string(), "unrecognized feature gate: Nope");
        assert_eq!(Gates::parse("LeaseCheckpoint").unwrap_err().to_string(), "missing bool value for LeaseCheckpoint");
        assert_eq!(
            Gates::parse("X=maybe").unwrap_err().to_string(),
            "invalid value of X=maybe, err: strconv.ParseBool: parsing \"maybe\": invalid syntax"
        );
        assert_eq!(
            Gates::parse("LeaseCheckpointPersist=true").unwrap().check().unwrap_err().to_string(),
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"
        );
    }
}
