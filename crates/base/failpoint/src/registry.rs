//! The terms of all failpoints, and their evaluation.
//!
//! The lock on the registry is held until an HTTP response is sent, because a failpoint that was just enabled can end
//! the process.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nonpoison::{Mutex, MutexGuard};

use crate::names::NAMES;
use crate::terms::{Action, Terms, Value};
use crate::{HTTP_VARIABLE, POINTS_VARIABLE, http};

/// Time for gdb to attach.
const DEBUGGER_TIME: Duration = Duration::from_secs(3);

static POINTS: Mutex<Points> = Mutex::new(Points { terms: [const { None }; NAMES.len()] });
/// Which failpoints are enabled. Readable without the lock.
static ENABLED_POINTS: [AtomicBool; NAMES.len()] = [const { AtomicBool::new(false) }; NAMES.len()];
static CRASH: AtomicBool = AtomicBool::new(false);

/// The reason why a failpoint could not be enabled, disabled or read, with gofail's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PointError {
    NotFound,
    Disabled,
    InvalidTerms,
    /// An item in a list of failpoints is not `name=terms`.
    InvalidPoint(String),
}

impl std::fmt::Display for PointError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            PointError::NotFound => f.write_str("failpoint: failpoint does not exist"),
            PointError::Disabled => f.write_str("failpoint: failpoint is disabled"),
            PointError::InvalidTerms => f.write_str("failpoint: could not parse terms"),
            PointError::InvalidPoint(part) => write!(f, "bad failpoint {}", gotext::quote(part)),
        }
    }
}

pub struct Points {
    terms: [Option<Terms>; NAMES.len()],
}

/// Locks the registry. Threads wait at enabled failpoints meanwhile.
pub fn lock() -> MutexGuard<'static, Points> {
    POINTS.lock()
}

impl Points {
    /// Enables all of `points`, or none if one of them is invalid.
    pub fn enable(&mut self, points: &BTreeMap<String, String>) -> Result<(), PointError> {
        let parse = |(name, terms): (&String, &String)| {
            let at = find(name)?;
            Ok((at, Terms::parse(terms).map_err(|_| PointError::InvalidTerms)?))
        };
        for (at, terms) in points.iter().map(parse).collect::<Result<Vec<_>, _>>()? {
            self.terms[at] = Some(terms);
            ENABLED_POINTS[at].store(true, Ordering::Release);
        }
        Ok(())
    }

    pub fn disable(&mut self, name: &str) -> Result<(), PointError> {
        let at = find(name)?;
        ENABLED_POINTS[at].store(false, Ordering::Release);
        self.terms[at].take().map(drop).ok_or(PointError::Disabled)
    }

    pub fn get(&self, name: &str) -> Result<&Terms, PointError> {
        self.terms[find(name)?].as_ref().ok_or(PointError::Disabled)
    }
}

fn find(name: &str) -> Result<usize, PointError> {
    NAMES.binary_search(&name).map_err(|_| PointError::NotFound)
}

/// Parses `name=terms;name=terms`.
pub fn parse_points(text: &str) -> Result<BTreeMap<String, String>, PointError> {
    let parts = text.split(';').filter(|part| !part.is_empty());
    let pair = |part: &str| match part.split_once('=') {
        Some((name, terms)) if !terms.contains('=') => Ok((name.to_owned(), terms.to_owned())),
        _ => Err(PointError::InvalidPoint(part.to_owned())),
    };
    parts.map(pair).collect()
}

/// Enables the failpoints in [`POINTS_VARIABLE`] and serves HTTP at the address in [`HTTP_VARIABLE`]. Fails with the
/// text with which gofail ends the process.
pub fn start() -> Result<(), String> {
    if let Some(text) = variable(POINTS_VARIABLE) {
        let points = parse_points(&text).map_err(|error| format!("fail to parse failpoint: {error}"))?;
        for (name, terms) in points {
            let point = BTreeMap::from([(name.clone(), terms.clone())]);
            lock().enable(&point).map_err(|error| format!("failed to enable \"{name}={terms}\" ({error})"))?;
        }
    }
    match variable(HTTP_VARIABLE) {
        Some(address) => http::serve(&address).map_err(|error| format!("listen tcp {address}: {error}")),
        None => Ok(()),
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()).filter(|value| !value.is_empty())
}

/// Whether a failpoint is about to end the process.
pub fn is_crash() -> bool {
    CRASH.load(Ordering::SeqCst)
}

/// The part of an action that the caller carries out.
enum Effect {
    Sleep(Duration),
    Return(Value),
}

/// Evaluates a failpoint. `index` is its position in [`NAMES`].
pub fn hit(index: usize) {
    if let Some(time) = hit_for_sleep(index) {
        std::thread::sleep(time);
    }
}

/// Like [`hit`], but returns the time to sleep instead of sleeping.
pub fn hit_for_sleep(index: usize) -> Option<Duration> {
    match evaluate(index)? {
        Effect::Sleep(time) => Some(time),
        Effect::Return(Value::None) => None,
        Effect::Return(value) => {
            print_line(&format!("failpoint: {} takes no value, got {value}", NAMES[index]));
            None
        }
    }
}

/// Like [`hit`], but returns the text if the action is to return one.
pub fn hit_for_error(index: usize) -> Option<String> {
    match evaluate(index)? {
        Effect::Sleep(time) => std::thread::sleep(time),
        Effect::Return(Value::Text(text)) => return Some(text),
        Effect::Return(Value::None) => {}
        Effect::Return(value) => print_line(&format!("failpoint: {} takes a text, got {value}", NAMES[index])),
    }
    None
}

fn evaluate(index: usize) -> Option<Effect> {
    // The only cost of a disabled failpoint is this load.
    if !ENABLED_POINTS[index].load(Ordering::Acquire) {
        return None;
    }
    let name = NAMES[index];
    let action = lock().terms[index].as_mut()?.next(&mut random_fraction)?;
    match action {
        Action::Off => None,
        Action::Return(value) => Some(Effect::Return(value)),
        Action::Sleep(value) => {
            if value.time().is_none() {
                print_line(&format!("failpoint: ignoring sleep({value}) on {name}"));
            }
            value.time().map(Effect::Sleep)
        }
        Action::Panic(value) => crash(name, &value),
        Action::Break => {
            attach_debugger();
            None
        }
        Action::Print => {
            print_line(&format!("failpoint print: {name}"));
            None
        }
    }
}

fn crash(name: &str, value: &Value) -> ! {
    CRASH.store(true, Ordering::SeqCst);
    match value {
        Value::None => panic!("failpoint panic: {name}"),
        value => panic!("failpoint panic: {value}"),
    }
}

fn attach_debugger() {
    let program = std::env::current_exe().unwrap_or_default();
    let started = std::process::Command::new("gdb").arg(program).arg(std::process::id().to_string()).spawn();
    match started {
        Ok(mut debugger) => {
            std::thread::sleep(DEBUGGER_TIME);
            // `wait` prevents a zombie process. The exit status does not matter.
            std::thread::spawn(move || drop(debugger.wait()));
        }
        Err(failure) => print_line(&format!("failpoint: failed to start gdb: {failure}")),
    }
}

/// Prints to standard output like gofail, and ignores errors.
fn print_line(line: &str) {
    writeln!(std::io::stdout(), "{line}").unwrap_or_default();
}

/// A random number from 0 to 1. `RandomState::new` has new keys each time.
fn random_fraction() -> f64 {
    let bits = RandomState::new().build_hasher().finish() >> 11;
    bits as f64 / (1u64 << 53) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn point(name: &str, terms: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(name.to_owned(), terms.to_owned())])
    }

    #[test]
    fn parses_lists_of_failpoints() {
        let got = parse_points(";beforeCommit=panic;;afterCommit=sleep(5)->off;").unwrap();
        assert_eq!(
            got,
            [point("beforeCommit", "panic"), point("afterCommit", "sleep(5)->off")].into_iter().flatten().collect()
        );
        for bad in ["beforeCommit", "a=b=c", "a=panic;b"] {
            assert_matches!(parse_points(bad), Err(PointError::InvalidPoint(_)), "{bad}");
        }
    }

    /// Tests run in parallel and share the registry, so each one has a failpoint of its own.
    #[test]
    fn enables_counts_and_disables() {
        let name = "compactAfterCommitBatch";
        let index = crate::index_of(name);
        assert_eq!(lock().get(name).err(), Some(PointError::Disabled));
        lock().enable(&point(name, "1*sleep(3)->return")).unwrap();
        assert_eq!(hit_for_sleep(index), Some(Duration::from_millis(3)));
        assert_eq!(hit_for_sleep(index), None);
        assert_eq!(lock().get(name).unwrap().count(), 2);
        lock().enable(&point(name, "off")).unwrap();
        assert_eq!(lock().get(name).unwrap().count(), 0, "the count restarts");
        assert_eq!(lock().disable(name), Ok(()));
        assert_eq!(lock().disable(name), Err(PointError::Disabled));
        assert_eq!(lock().disable("x"), Err(PointError::NotFound));
    }

    #[test]
    fn enables_all_or_none() {
        let both =
            [point("defragBeforeCopy", "panic"), point("defragBeforeRename", "panik")].into_iter().flatten().collect();
        assert_eq!(lock().enable(&both), Err(PointError::InvalidTerms));
        assert_eq!(lock().get("defragBeforeCopy").err(), Some(PointError::Disabled));
        assert_eq!(lock().enable(&point("nowhere", "off")), Err(PointError::NotFound));
    }

    #[test]
    fn panics_with_the_given_message() {
        for (terms, message) in
            [("panic(\"x y\")", "failpoint panic: x y"), ("panic", "failpoint panic: raftAfterSave")]
        {
            lock().enable(&point("raftAfterSave", terms)).unwrap();
            let outcome = std::panic::catch_unwind(|| crate::hit!("raftAfterSave"));
            assert_eq!(outcome.unwrap_err().downcast_ref::<String>().unwrap(), message);
            assert!(is_crash());
        }
    }

    #[test]
    fn evaluates_the_condition_first() {
        lock().enable(&point("afterStartDBTxn", "return")).unwrap();
        crate::hit!("afterStartDBTxn", if 1 > 2);
        assert_eq!(lock().get("afterStartDBTxn").unwrap().count(), 0);
        crate::hit!("afterStartDBTxn", if 2 > 1);
        assert_eq!(lock().get("afterStartDBTxn").unwrap().count(), 1);
    }

    #[test]
    fn returns_the_text_as_an_error() {
        fn save() -> Result<(), String> {
            crate::fail!("raftBeforeSave", |text| format!("cannot save: {text}"));
            Ok(())
        }
        for (terms, want) in [
            ("return(\"disk gone\")", Err("cannot save: disk gone".to_owned())),
            ("return", Ok(())),
            ("return(7)", Ok(())),
            ("off", Ok(())),
        ] {
            lock().enable(&point("raftBeforeSave", terms)).unwrap();
            assert_eq!(save(), want, "{terms}");
        }
    }

    #[test]
    fn random_fractions_are_uniform() {
        let draws: Vec<f64> = (0..2000).map(|_| random_fraction()).collect();
        assert!(draws.iter().all(|draw| (0.0..1.0).contains(draw)));
        let low = draws.iter().filter(|draw| **draw < 0.5).count();
        assert!((700..1300).contains(&low), "{low} of 2000 in the lower half");
    }
}
