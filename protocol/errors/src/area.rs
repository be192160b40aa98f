//! Macros that define the error catalogue. An area is a group of related errors with its own enum.

use crate::{Code, ErrorClass, Retry};

/// The static description of an error, independent of its field values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// The variant name, unique across the catalogue.
    pub name: &'static str,
    /// The MySQL error number and SQLSTATE.
    pub code: Code,
    /// The error class, used as a metric label.
    pub class: ErrorClass,
    /// Whether and how the client can retry.
    pub retry: Retry,
    /// The message template, with field names in braces.
    pub text: &'static str,
    /// The cause and remedy, shown in the error reference and by SHOW UNSUPPORTED.
    pub explanation: &'static str,
}

/// A group of related errors; one section of the error reference.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Area {
    /// The section heading.
    pub title: &'static str,
    /// The area's errors, in source order.
    pub entries: &'static [Entry],
}

/// Defines the errors of an area:
///
/// ```text
/// area! {
///     "Title of the area": AreaError
///     /// Explanation for the documentation.
///     Variant { field: Type } = ER_CODE, Class, Retry: "text with {field}";
/// }
/// ```
macro_rules! area {
    (
        $title:literal: $area:ident
        $(
            $(#[doc = $explanation:literal])+
            $variant:ident $({ $($field:ident: $type:ty),+ })?
                = $code:ident, $class:ident, $retry:ident: $text:literal;
        )+
    ) => {
        #[doc = concat!($title, ".")]
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the variant's explanation covers its fields")]
        pub enum $area {
            $(
                $(#[doc = $explanation])+
                $variant $({ $($field: $type),+ })?,
            )+
        }

        impl $area {
            pub(crate) const AREA: $crate::area::Area = $crate::area::Area {
                title: $title,
                entries: &[$(entry!($variant, $code, $class, $retry, $text, $($explanation)+)),+],
            };

            pub(crate) fn entry(&self) -> &'static $crate::Entry {
                match self {
                    $(Self::$variant { .. } => {
                        &entry!($variant, $code, $class, $retry, $text, $($explanation)+)
                    })+
                }
            }

            /// Returns one value of each variant, with sample field values.
            #[cfg(test)]
            pub(crate) fn samples() -> Vec<Self> {
                vec![$(
                    Self::$variant $({
                        $($field: $crate::tests::Sample::named(stringify!($field))),+
                    })?
                ),+]
            }
        }

        impl std::error::Error for $area {}

        impl std::fmt::Display for $area {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $(Self::$variant $({ $($field),+ })? => write!(f, $text),)+
                }
            }
        }
    };
}

macro_rules! entry {
    ($variant:ident, $code:ident, $class:ident, $retry:ident, $text:literal, $($explanation:literal)+) => {
        $crate::Entry {
            name: stringify!($variant),
            code: $crate::code::$code,
            class: $crate::ErrorClass::$class,
            retry: $crate::Retry::$retry,
            text: $text,
            explanation: concat!($($explanation),+),
        }
    };
}

/// Combines the areas into `Cause` and implements `From` for each area's enum.
macro_rules! areas {
    ($($area:ident($error:ident)),+ $(,)?) => {
        /// Any error that the proxy itself can return to a client in an ERR packet.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Cause {
            $(
                #[allow(missing_docs, reason = "documented on the area's enum")]
                $area($error),
            )+
        }

        impl Cause {
            pub(crate) const AREAS: &'static [area::Area] = &[$($error::AREA),+];

            fn entry(&self) -> &'static Entry {
                match self {
                    $(Self::$area(e) => e.entry(),)+
                }
            }

            #[cfg(test)]
            pub(crate) fn samples() -> Vec<Self> {
                let mut all = Vec::new();
                $(all.extend($error::samples().into_iter().map(Self::$area));)+
                all
            }
        }

        impl fmt::Display for Cause {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$area(e) => e.fmt(f),)+
                }
            }
        }

        $(
            impl From<$error> for ClientError {
                fn from(e: $error) -> Self {
                    Self(Box::new(Cause::$area(e)))
                }
            }
        )+
    };
}
