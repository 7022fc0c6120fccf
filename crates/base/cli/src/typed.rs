//! Flags with the type of their value, so that the compiler checks each use of one.

use std::marker::PhantomData;
use std::time::Duration;

use crate::command::{Flag, FlagType};
use crate::parse::Values;

/// Defines the flags of a command: their list, and a [`TypedFlag`] for each row, all with the visibility of the list. A
/// row has the flag's name, default and help, and then any options of [`TypedFlag`]. A constant alone adds a flag that
/// is defined elsewhere; this command may give it another help or default.
///
/// ```text
/// cli::flags! {
///     pub FLAGS:
///     LIMIT: i64 = "limit", "0", "maximum number of keys";
///     OUTPUT: String = "output", "", "file to create", short('o'), required();
///     SHARED;
///     PREFIX.with_help("delete all keys with this prefix");
/// }
/// ```
#[macro_export]
macro_rules! flags {
    (
        $(#[$doc:meta])* $visibility:vis $list:ident:
        $(
            $constant:ident $(.$change:ident($text:literal))*
            $(: $type:ty = $name:literal, $default:literal, $help:literal $(, $option:ident($($value:literal)?))*)?;
        )*
    ) => {
        $($(
            $visibility const $constant: $crate::TypedFlag<$type> =
                $crate::TypedFlag::new($name, $default, $help)$(.$option($($value)?))*;
        )?)*
        $(#[$doc])*
        $visibility const $list: &[$crate::Flag] = &[$($constant$(.$change($text))*.flag),*];
    };
}

/// A flag whose value is a `T`. [`Values::get`] reads it.
pub struct TypedFlag<T> {
    pub flag: Flag,
    value: PhantomData<fn() -> T>,
}

impl<T: FlagValue> TypedFlag<T> {
    pub const fn new(name: &'static str, default: &'static str, help: &'static str) -> TypedFlag<T> {
        let flag = Flag { name, short: None, kind: T::KIND, default, help, required: false, hidden: false };
        TypedFlag { flag, value: PhantomData }
    }

    pub const fn short(self, short: char) -> TypedFlag<T> {
        TypedFlag { flag: Flag { short: Some(short), ..self.flag }, ..self }
    }

    pub const fn required(self) -> TypedFlag<T> {
        TypedFlag { flag: Flag { required: true, ..self.flag }, ..self }
    }

    pub const fn hidden(self) -> TypedFlag<T> {
        TypedFlag { flag: Flag { hidden: true, ..self.flag }, ..self }
    }

    pub const fn with_help(self, help: &'static str) -> TypedFlag<T> {
        TypedFlag { flag: Flag { help, ..self.flag }, ..self }
    }

    pub const fn with_default(self, default: &'static str) -> TypedFlag<T> {
        TypedFlag { flag: Flag { default, ..self.flag }, ..self }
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
        T::read(self, typed)
    }

    /// Whether the flag was given, even with its default as the value.
    pub fn is_given<T>(&self, typed: TypedFlag<T>) -> bool {
        self.changed(typed.flag.name)
    }
}

/// The type of a list with one item per flag, so that items may contain commas. `Vec<String>` splits at commas.
pub enum Repeated {}

/// A type that the value of a flag can have.
pub trait FlagValue: Sized {
    const KIND: FlagType;
    /// The type itself, or a reference if a copy would allocate.
    type Read<'a>;

    fn read(values: &Values, typed: TypedFlag<Self>) -> Self::Read<'_>;
}

macro_rules! flag_values {
    ($($type:ty: $kind:ident => $read:ty = $getter:expr;)*) => {$(
        impl FlagValue for $type {
            const KIND: FlagType = FlagType::$kind;
            type Read<'a> = $read;

            fn read(values: &Values, typed: TypedFlag<Self>) -> Self::Read<'_> {
                $getter(values, typed.flag.name)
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
    Repeated: Repeated => &'a [String] = Values::list;
}

fn duration_or_zero(values: &Values, name: &str) -> Duration {
    values.duration(name).unwrap_or(Duration::ZERO)
}
