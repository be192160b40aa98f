//! A statement as it arrives, with the parameters of a prepared one.

use crate::failure::Outcome;
use postgres_sql::argument::Argument;
use postgres_sql::collation::Charset;
use sql::{Token, TokenKind};
use wire::command::execute::{Execute, Execution, locate_params};
use wire::resultset::RowFormat;
use wire::value::ParamValue;

/// The parameters of COM_STMT_EXECUTE.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parameters<'a> {
    pub command: Execute<'a>,
    /// The values that were sent before it, by parameter.
    pub long: &'a [(u16, Vec<u8>)],
}

/// A statement to run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub text: &'a [u8],
    pub parameters: Option<Parameters<'a>>,
}

impl<'a> Parameters<'a> {
    /// Returns the same execution for statement `id` of the dialect shard. It opens no cursor, which a server
    /// is free to decline.
    pub(crate) fn execution(&self, id: u32) -> Execution<'a> {
        let Execute {
            null_bitmap,
            types,
            values,
            ..
        } = self.command;
        Execution {
            id,
            flags: 0,
            nulls: null_bitmap,
            types: types.unwrap_or_default(),
            values,
        }
    }
}

fn argument(value: Option<ParamValue<'_>>, charset: Option<Charset>) -> Argument<'_> {
    match value {
        Some(ParamValue::Null) => Argument::Null,
        Some(ParamValue::Int(n)) => Argument::Integer(n.into()),
        Some(ParamValue::UInt(n)) => Argument::Unsigned(n),
        Some(ParamValue::Double(n)) => Argument::Double(n),
        Some(ParamValue::Decimal(digits)) => Argument::Decimal(String::from_utf8_lossy(digits)),
        Some(ParamValue::Bytes(bytes)) => Argument::text(bytes.into(), charset),
        Some(ParamValue::Binary(bytes)) => Argument::Bytes(bytes.into()),
        Some(ParamValue::DateTime {
            parts: (year, month, day, hour, minute, second),
            micros,
            date_only,
        }) => {
            let time = if date_only {
                String::new()
            } else {
                format!(" {hour:02}:{minute:02}:{second:02}.{micros:06}")
            };
            Argument::Temporal(format!("{year:04}-{month:02}-{day:02}{time}"))
        }
        Some(ParamValue::Time) | None => Argument::Unknown,
    }
}

impl<'a> Request<'a> {
    pub(crate) fn format(&self) -> RowFormat {
        if self.parameters.is_some() {
            RowFormat::Binary
        } else {
            RowFormat::Text
        }
    }

    /// Returns the values of the parameters, each with the index of its token.
    pub(crate) fn arguments(
        &self,
        tokens: &[Token],
        charset: Option<Charset>,
    ) -> Outcome<Vec<(usize, Argument<'a>)>> {
        let Some(Parameters { command, long }) = self.parameters else {
            return Ok(Vec::new());
        };
        let is_long = |n: usize| {
            long.iter()
                .any(|(parameter, _)| usize::from(*parameter) == n)
        };
        let located = locate_params(
            command.null_bitmap,
            command.types.unwrap_or_default(),
            command.values,
            is_long,
        )?;
        let markers = (0..tokens.len()).filter(|at| tokens[*at].kind == TokenKind::Param);
        markers
            .zip(located)
            .map(|(at, found)| Ok((at, argument(found.value(command.values)?, charset))))
            .collect()
    }
}
