//! Checks the table of crates in ARCHITECTURE.md against the manifest.

/// What is wrong with the table. `crates` has the names and folders in the order of their layers.
pub fn faults(page: &str, crates: &[(&str, &str)]) -> Vec<String> {
    let listed = folders(page);
    let real: Vec<&str> =
        crates.iter().map(|(_, folder)| *folder).filter(|folder| folder.starts_with("crates/")).collect();
    let missing = real.iter().filter(|folder| !listed.iter().any(|row| row == *folder));
    let surplus = listed.iter().filter(|row| !real.contains(&row.as_str()));
    let mut faults: Vec<String> = missing.map(|folder| format!("ARCHITECTURE.md lacks {folder}")).collect();
    faults.extend(surplus.map(|row| format!("ARCHITECTURE.md has {row}, which is no crate of Cargo.toml")));
    if faults.is_empty() && listed != real {
        let (row, _) = listed.iter().zip(&real).find(|(row, folder)| row != *folder).unzip();
        let row = row.map_or("its last row", String::as_str);
        faults.push(format!("the order of ARCHITECTURE.md differs from that of Cargo.toml at {row}"));
    }
    faults
}

/// The folders that the table names. A row in bold names the folder of the crates below it.
fn folders(page: &str) -> Vec<String> {
    let section =
        page.lines().skip_while(|line| *line != "## Crates").skip(1).take_while(|line| !line.starts_with("## "));
    let (mut parent, mut folders) = ("", Vec::new());
    for cell in section.filter_map(|line| line.strip_prefix("| ")?.split(" |").next()) {
        let mut names = cell.split('`').skip(1).step_by(2);
        if cell.starts_with("**") {
            parent = names.next().unwrap_or_default();
        } else {
            folders.extend(names.map(|name| format!("{parent}/{name}")));
        }
    }
    folders
}

#[cfg(test)]
mod tests {
    use super::faults;

    const PAGE: &str = "## Crates\n| crate | subject |\n|---|---|\n| **`crates/x`** | **all** |\n| [`a`](a.md), `b` | like `c` |\n\
                        ## Other\n| `d` | e |\n";

    #[test]
    fn names_what_differs() {
        let (a, b, c) = (("a", "crates/x/a"), ("b", "crates/x/b"), ("c", "crates/x/c"));
        assert_eq!(faults(PAGE, &[a, b, ("t", "tests/t")]), [""; 0]);
        assert_eq!(faults(PAGE, &[a, b, c]), ["ARCHITECTURE.md lacks crates/x/c"]);
        assert_eq!(faults(PAGE, &[a]), ["ARCHITECTURE.md has crates/x/b, which is no crate of Cargo.toml"]);
        assert_eq!(
            faults(PAGE, &[b, a]),
            ["the order of ARCHITECTURE.md differs from that of Cargo.toml at crates/x/a"]
        );
    }
}
