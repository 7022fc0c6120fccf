//! The example of docs/rust-client.md compiles.

#[expect(dead_code, reason = "it needs a real server")]
mod program;

#[test]
fn the_manual_shows_the_program_that_compiles() {
    let page = include_str!("../../../../../../docs/rust-client.md");
    let block = format!("```rust\n{}```", include_str!("program.rs"));
    assert!(page.contains(&block), "docs/rust-client.md and program.rs differ");
}
