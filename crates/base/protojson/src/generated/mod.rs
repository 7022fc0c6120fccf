//! Made from `/proto` by `cargo xtask codegen`.

#[rustfmt::skip]
pub mod table;
