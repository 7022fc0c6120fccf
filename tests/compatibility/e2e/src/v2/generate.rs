//! Random requests with few keys, so that they affect each other, and with all parameters, often invalid.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// A request with its headers and body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub method: &'static str,
    pub target: String,
    pub headers: Vec<(&'static str, &'static str)>,
    pub body: String,
}

/// Generates requests.
pub struct Generator {
    random: StdRng,
    /// The last known index, so that conditions and watches often match.
    pub index: u64,
}

const FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");
const NAMES: [&str; 9] = ["a", "b", "c", "d", "_h", "a%20b", "%C3%A9", "x%3Cy", "queue"];
const VALUES: [&str; 8] = ["1", "2", "", "a+b", "%3Cb%3E%26", "%E2%82%AC", "%22q%22%5C", "%0A%09"];
const BOOLS: [&str; 9] = ["true", "false", "1", "0", "T", "F", "", "yes", "tRUE"];
const NUMBERS: [&str; 8] = ["0", "1", "5", "-1", "", "x", "18446744073709551615", "18446744073709551616"];
const TTLS: [&str; 7] = ["100", "1000", "99999", "", "x", "-5", "1.5"];
const FLAGS: [&str; 7] = ["recursive", "sorted", "dir", "quorum", "stream", "noValueOnSuccess", "unknown"];

impl Generator {
    pub fn new(seed: u64) -> Generator {
        Generator { random: StdRng::seed_from_u64(seed), index: 0 }
    }

    fn pick(&mut self, from: &[&'static str]) -> &'static str {
        from.choose(&mut self.random).copied().unwrap_or_default()
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random.random_range(0..100) < percent
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.random.random_range(0..end.max(1))
    }

    /// The path of a key, mostly of one that may exist.
    pub fn key(&mut self) -> String {
        let depth = [1, 1, 1, 2, 2, 3, 4][self.random.random_range(0..7)];
        let mut path = String::from("/v2/keys");
        for _ in 0..depth {
            path.push('/');
            path.push_str(self.pick(if depth > 1 { &NAMES[..5] } else { &NAMES }));
        }
        match self.random.random_range(0..60) {
            0 => "/v2/keys".to_owned(),
            1 => "/v2/keys/".to_owned(),
            2 => path + "/",
            3 => path.replacen("/a", "//a", 1),
            4 => path + "/../b",
            _ => path,
        }
    }

    /// The next request. None of them waits for a change.
    pub fn request(&mut self) -> Request {
        let method = self.method();
        let path = self.key();
        let mut parameters = Vec::new();
        if matches!(method, "PUT" | "POST") && self.chance(90) {
            parameters.push(format!("value={}", self.pick(&VALUES)));
        }
        self.conditions(method, &mut parameters);
        self.flags(method, &mut parameters);
        let in_body = matches!(method, "PUT" | "POST" | "DELETE") && self.chance(80);
        let (form, query): (Vec<String>, Vec<String>) =
            parameters.into_iter().partition(|_| in_body && self.random.random_range(0..100) < 60);
        let target = if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) };
        let headers = if form.is_empty() || self.chance(2) { Vec::new() } else { vec![FORM] };
        Request { method, target, headers, body: form.join("&") }
    }

    fn method(&mut self) -> &'static str {
        match self.random.random_range(0..100) {
            0..40 => "PUT",
            40..50 => "POST",
            50..68 => "DELETE",
            68..95 => "GET",
            95..99 => "HEAD",
            _ => self.pick(&["PATCH", "TRACE", "put"]),
        }
    }

    fn conditions(&mut self, method: &str, out: &mut Vec<String>) {
        if self.chance(if method == "GET" { 2 } else { 12 }) {
            out.push(format!("prevValue={}", self.pick(&VALUES)));
        }
        if self.chance(if method == "GET" { 2 } else { 10 }) {
            let back = self.below(12);
            let index = match self.chance(70) {
                true => self.index.saturating_sub(back).to_string(),
                false => self.pick(&NUMBERS).to_owned(),
            };
            out.push(format!("prevIndex={index}"));
        }
        if self.chance(if method == "GET" { 2 } else { 25 }) {
            let exists = if self.chance(90) { self.pick(&["true", "false"]) } else { self.pick(&BOOLS) };
            out.push(format!("prevExist={exists}"));
        }
        if self.chance(if method == "GET" { 2 } else { 12 }) {
            out.push(format!("ttl={}", self.pick(&TTLS)));
            if self.chance(40) {
                out.push(format!("refresh={}", self.pick(&BOOLS)));
                if self.chance(70) {
                    out.retain(|parameter| !parameter.starts_with("value="));
                }
            }
        }
    }

    fn flags(&mut self, method: &str, out: &mut Vec<String>) {
        if method == "DELETE" && self.chance(60) {
            out.push("recursive=true".to_owned());
        }
        if method == "PUT" && self.chance(15) {
            out.push("dir=true".to_owned());
        }
        if method == "GET" && self.chance(50) {
            out.push(self.pick(&["recursive=true", "sorted=true", "quorum=true"]).to_owned());
        }
        for _ in 0..2 {
            if self.chance(6) {
                let value = if self.chance(80) { self.pick(&["true", "false"]) } else { self.pick(&BOOLS) };
                out.push(format!("{}={value}", self.pick(&FLAGS)));
            }
        }
        match self.random.random_range(0..200) {
            0 => out.push("a=%zz".to_owned()),
            1 => out.push("a;b".to_owned()),
            2 => out.push(format!("waitIndex={}", self.pick(&NUMBERS))),
            3 if method != "GET" => out.push("wait=true".to_owned()),
            4 => out.push("wait=maybe".to_owned()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_requests_and_none_waits() {
        let draw = |seed| {
            let mut generator = Generator::new(seed);
            (0..5000).map(|_| generator.request()).collect::<Vec<_>>()
        };
        let requests = draw(7);
        assert_eq!(requests, draw(7));
        assert_ne!(requests, draw(8));
        let waits = |r: &&Request| r.method == "GET" && r.target.contains("wait=true");
        assert_eq!(requests.iter().find(waits), None);
        for method in ["PUT", "POST", "DELETE", "GET", "HEAD"] {
            assert!(requests.iter().filter(|r| r.method == method).count() > 50, "{method}");
        }
    }
}
