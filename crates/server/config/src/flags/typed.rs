//! Flags with the type of their value, so that the compiler checks each use of one.

use std::marker::PhantomData;
use std::time::Duration;

use gotext::Url;

use super::settings::Value;
use super::table::{FLAGS, Row};
use crate::gates::Gates;

/// A flag whose value is a `T`. Only the table of flags defines them.
pub struct Flag<T> {
    /// The position of its row in [`FLAGS`].
    pub index: usize,
    value: PhantomData<fn() -> T>,
}

impl<T> Flag<T> {
    pub(super) const fn at(index: usize) -> Flag<T> {
        Flag { index, value: PhantomData }
    }

    pub fn row(self) -> &'static Row {
        &FLAGS[self.index]
    }

    /// Without the leading dashes.
    pub fn name(self) -> &'static str {
        self.row().name
    }
}

// A derived implementation would require `T: Copy`.
impl<T> Clone for Flag<T> {
    fn clone(&self) -> Flag<T> {
        *self
    }
}

impl<T> Copy for Flag<T> {}

/// A type that the value of a flag can have.
pub trait FlagValue {
    /// The type itself, or a reference if a copy would allocate.
    type Read<'a>;

    /// `None` if the value has another type.
    fn read(value: &Value) -> Option<Self::Read<'_>>;
}

macro_rules! flag_values {
    ($($type:ty: $variant:ident($value:ident) => $read:ty = $expression:expr;)*) => {$(
        impl FlagValue for $type {
            type Read<'a> = $read;

            fn read(value: &Value) -> Option<Self::Read<'_>> {
                if let Value::$variant($value) = value { Some($expression) } else { None }
            }
        }
    )*};
}

flag_values! {
    bool: Bool(on) => bool = *on;
    u64: Uint(number) => u64 = *number;
    i64: Int(number) => i64 = *number;
    // A negative duration counts as zero.
    Duration: Duration(nanos) => Duration = Duration::from_nanos(u64::try_from(*nanos).unwrap_or(0));
    String: Text(text) => &'a str = text.as_str();
    Vec<Url>: Urls(urls) => &'a [Url] = urls.as_slice();
    Vec<String>: Words(words) => &'a [String] = words.as_slice();
    Gates: Gates(gates) => &'a Gates = gates;
}

/// The type of the value for each [`SettingType`](super::table::SettingType).
pub(super) mod value_of {
    pub type Bool = bool;
    pub type Uint = u64;
    pub type Uint64 = u64;
    pub type Uint32 = u64;
    pub type Int = i64;
    pub type Int64 = i64;
    pub type Duration = std::time::Duration;
    pub type Text = String;
    pub type Urls = Vec<gotext::Url>;
    pub type Origins = Vec<String>;
    pub type UniqueWords = Vec<String>;
    pub type Words = Vec<String>;
    pub type Choice = String;
    pub type Gates = crate::gates::Gates;
}

/// Defines [`FLAGS`], and a [`Flag`] for each row. The list at the end has the names that are ignored.
macro_rules! flags {
    ($($constant:ident: $kind:ident $(($choices:expr))? { $($field:ident: $value:expr),* },)* [$($ignored:literal,)*]) => {
        /// Numbers the rows.
        #[allow(non_camel_case_types, clippy::upper_case_acronyms, reason = "the variants are named like the constants")]
        enum Position {
            $($constant,)*
        }

        $(
            pub const $constant: super::typed::Flag<super::typed::value_of::$kind> =
                super::typed::Flag::at(Position::$constant as usize);
        )*

        pub static FLAGS: &[super::table::Row] = &[
            $(super::table::Row { kind: super::table::SettingType::$kind $(($choices))?, $($field: $value),* },)*
            $(super::table::Row::ignored($ignored),)*
        ];
    };
}

pub(super) use flags;
