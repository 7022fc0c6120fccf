//! What `cargo xtask codegen` makes from `proto/calls.txt`.

mod dispatch;
