//! Shortens a list of actions that fails, by delta debugging.

use std::collections::BTreeSet;

use crate::action::Action;

/// Returns a part of `actions` with which `still_fails` holds, after at most `tries_max` calls of it.
///
/// It removes runs of actions that get shorter and shorter, and then the flags that don't matter.
pub fn shrink(actions: Vec<Action>, tries_max: usize, mut still_fails: impl FnMut(&[Action]) -> bool) -> Vec<Action> {
    let mut tries_left = tries_max;
    let mut try_out = |candidate: &[Action]| {
        let may_try = tries_left > 0;
        tries_left = tries_left.saturating_sub(1);
        may_try && still_fails(candidate)
    };
    let actions = minimise(actions, &mut try_out);
    let names = minimise(flag_names(&actions), |names| try_out(&with_flags(&actions, names)));
    with_flags(&actions, &names)
}

/// Returns a part of `items` with which `still_fails` holds, and from which no single item can be removed.
pub fn minimise<T: Clone>(mut items: Vec<T>, mut still_fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut run_len = items.len().div_ceil(2);
    while run_len > 0 {
        let len_before = items.len();
        // From the end, since later items more often depend on earlier ones than the other way round.
        let mut end = items.len();
        while end > 0 {
            let begin = end.saturating_sub(run_len);
            let candidate = [&items[..begin], &items[end..]].concat();
            if still_fails(&candidate) {
                items = candidate;
            }
            end = begin;
        }
        let is_repeated = run_len == 1 && items.len() < len_before;
        if !is_repeated {
            run_len /= 2;
        }
    }
    items
}

fn flag_names(actions: &[Action]) -> Vec<String> {
    let mut names = BTreeSet::new();
    for action in actions {
        if let Action::Flags(_, flags) = action {
            names.extend(flags.keys().cloned());
        }
    }
    names.into_iter().collect()
}

fn with_flags(actions: &[Action], names: &[String]) -> Vec<Action> {
    let mut actions = actions.to_vec();
    for action in &mut actions {
        if let Action::Flags(_, flags) = action {
            flags.retain(|name, _| names.contains(name));
        }
    }
    actions
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::{format_actions, parse_actions};

    const ACTIONS: &str = "start 1; flags 2 a=1 b=2 c=3; wait 5; start 2; settle; kill 1; wipe 2; settle";

    fn fails(actions: &[Action]) -> bool {
        let text = format_actions(actions);
        text.contains("b=2") && text.contains("kill 1")
    }

    #[test]
    fn only_the_actions_and_flags_that_matter_stay() {
        let shortened = shrink(parse_actions(ACTIONS).unwrap(), 100, fails);
        assert_eq!(format_actions(&shortened), "flags 2 b=2; kill 1");
    }

    #[test]
    fn the_tries_are_limited() {
        let mut tries = 0;
        let shortened = shrink(parse_actions(ACTIONS).unwrap(), 3, |actions| {
            tries += 1;
            fails(actions)
        });
        assert_eq!(tries, 3);
        assert!(fails(&shortened));
    }
}
