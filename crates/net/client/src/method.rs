//! The methods of the v3 services: path, message types, and whether they can be repeated.

use std::marker::PhantomData;

/// A unary method.
pub struct Method<Req, Res> {
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// The call is repeated while the service is unavailable. Others are only if they were not executed.
    pub read: bool,
    types: PhantomData<fn(Req) -> Res>,
}

impl<Req, Res> Method<Req, Res> {
    const fn new(path: &'static str, read: bool) -> Self {
        Method { path, read, types: PhantomData }
    }
}

include!("generated/calls.rs");
