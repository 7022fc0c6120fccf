//! Compares of transactions, against a model that looks at all keys.

use proto::mvccpb::KeyValue;
use state::Version;

use crate::common::Machine;
use crate::common::script::txn_of;

/// Values are digits here, so they compare like numbers.
fn field(kv: &KeyValue, target: &str) -> i64 {
    match target {
        "version" => kv.version,
        "create" => kv.create_revision,
        "mod" => kv.mod_revision,
        "lease" => kv.lease,
        _ => i64::from(kv.value[0] - b'0'),
    }
}

#[test]
fn a_compare_holds_if_it_does_for_each_selected_key() {
    let writes = "grant 4 ttl=60; put a=1; put b=2; put d=5 lease=4; put b=3 lease=4; put a=4; put a=1";
    let view = Machine::after(Version::V3_7, writes).view();
    let selections =
        [("a", "", "a"), ("b", "", "b"), ("c", "", ""), ("a", "c", "ab"), ("b", "z", "bd"), ("c", "d", "")];
    for (key, end, selected) in selections {
        let kvs = Vec::from_iter(selected.bytes().map(|key| view.get_kv(&[key], 0).unwrap().unwrap()));
        for target in ["version", "create", "mod", "lease", "value"] {
            for operator in ["=", "!=", "<", ">"] {
                for operand in 0..9 {
                    let is_true = |found: i64| match operator {
                        "=" => found == operand,
                        "!=" => found != operand,
                        "<" => found < operand,
                        _ => found > operand,
                    };
                    let expected = match kvs.is_empty() {
                        true => target != "value" && is_true(0),
                        false => kvs.iter().all(|kv| is_true(field(kv, target))),
                    };
                    let line = format!("if {target} {key} {operator} {operand} to={end}");
                    assert_eq!(state::kv::holds(&view, &txn_of(&line).compare).unwrap(), expected, "{line}");
                }
            }
        }
    }
}
