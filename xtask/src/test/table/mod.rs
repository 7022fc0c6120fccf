//! All suites: what each proves, needs and may cost. [`super::suite`] explains the placeholders of the commands.
//!
//! The costs are those of two slow cores, beside other suites; a run prints the measured ones.

mod compatibility;
mod costs;
mod faults;
mod source;
mod usage;

use super::suite::Suite;

pub fn suites() -> Vec<Suite> {
    let groups = [
        source::builds,
        source::source,
        compatibility::comparisons,
        compatibility::mixed_clusters,
        faults::simulations,
        faults::faults,
        faults::bad_input,
        usage::users,
        usage::kubernetes,
        usage::packages,
        costs::resources,
        costs::figures,
    ];
    groups.into_iter().flat_map(|group: fn() -> Vec<Suite>| group()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::suite::{Need, select, with_builds};
    use super::suites;
    use std::collections::BTreeSet;

    #[test]
    fn each_suite_has_its_own_name_and_a_command() {
        let table = suites();
        let names: Vec<&str> = table.iter().map(|suite| suite.name).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        assert_eq!(select(&table, &names, true).len(), names.len());
    }

    #[test]
    fn no_short_form_needs_an_optimised_build() {
        let table = suites();
        let all = with_builds(&table, select(&table, &[], false), false);
        let builds = all.iter().filter(|(suite, _)| suite.is_build()).map(|(suite, _)| suite.name);
        assert_eq!(builds.collect::<BTreeSet<_>>(), BTreeSet::from(["build-debug", "build-debug-static"]));
    }

    #[test]
    fn the_installer_has_each_part_that_a_suite_needs() {
        let installer = std::fs::read_to_string(crate::root().join("tests/install")).unwrap();
        let table = suites();
        for (suite, form) in [false, true].into_iter().flat_map(|full| select(&table, &[], full)) {
            for need in suite.needs_of(form) {
                if let Need::Installed(part) = need {
                    assert!(installer.contains(&format!("\npart_{part}() ")), "{} needs {part}", suite.name);
                }
            }
        }
    }
}
