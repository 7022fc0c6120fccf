//! Flags with the type of their value, so that the compiler checks each use of one.

use std::marker::PhantomData;
use std::time::Duration;

use crate::command::{Flag, FlagType};
use crate::parse::Values;

/// Defines the flags of a command: their list, and a [`TypedFlag`] for each row. A row has the flag's name, default and
/// help. A constant alone adds a flag that is defined elsewhere.
///
/// ```text
/// cli::flags! {
///     FLAGS:
///     LIMIT: i64 = "limit", "0", "maximum number of keys";
///     SHARED;
/// }
/// ```
#[macro_export]
macro_rules! flags {
    ($list:ident: $($constant:ident $(: $type:ty = $name:literal, $default:literal, $help:literal)?;)*) => {
        $($(const $constant: $crate::TypedFlag<$type> = $crate::TypedFlag::new($name, $default, $help);)?)*
        const $list: &[$crate::Flag] = &[$($constant.flag),*];
    };
}

/// A flag whose value is a `T`. [`Values::get`] reads it.
pub struct TypedFlag<T> {
    pub flag: Flag,
    value: PhantomData<fn() -> T>,
}

impl<T: FlagValue> TypedFlag<T> {
    pub const fn new(name: &'static str, default: &'static str, help: &'static str) -> TypedFlag<T> {
        TypedFlag { flag: Flag::new(name, T::KIND, default, help), value: PhantomData }
    }
}

// A derived implementation would require `T: Copy`.
impl<T> Clone for TypedFlag<T> {
    fn clone(&self) -> TypedFlag<T> {
        *self
    }
}

impl<T> Copy for TypedFlag<T> {}

impl Values {
    /// The value of one of the command's flags. A negative duration is read as zero.
    pub fn get<T: FlagValue>(&self, typed: TypedFlag<T>) -> T::Read<'_> {
        T::read(self, typed.flag.name)
    }
}

/// A type that the value of a flag can have.
pub trait FlagValue {
    const KIND: FlagType;
    /// The type itself, or a reference if a copy would allocate.
    type Read<'a>;

    fn read<'a>(values: &'a Values, name: &str) -> Self::Read<'a>;
}

macro_rules! flag_values {
    ($($type:ty: $kind:ident => $read:ty = $getter:expr;)*) => {$(
        impl FlagValue for $type {
            const KIND: FlagType = FlagType::$kind;
            type Read<'a> = $read;

            fn read<'a>(values: &'a Values, name: &str) -> Self::Read<'a> {
                $getter(values, name)
            }
        }
    )*};
}

flag_values! {
    bool: Bool => bool = Values::bool;
    i64: Int => i64 = Values::int;
    u64: Uint => u64 = Values::uint;
    Duration: Duration => Duration = duration_or_zero;
    String: Text => &'a str = Values::text;
    Vec<String>: List => &'a [String] = Values::list;
}

fn duration_or_zero(values: &Values, name: &str) -> Duration {
    values.duration(name).unwrap_or(Duration::ZERO)
}
