//! A prepared statement with the parameters of one execution, and the number by which servers have its text.

use super::request::{Execute as ExecuteRequest, Request};
use crate::session::Session;
use crate::session::long_data::LongData;
use crate::session::statements::ClientStatement;
use router::args::ParamRef;
use router::plan::insert::Param as InsertParam;
use shard::prepared::ONCE;
use smallvec::SmallVec;
use std::rc::Rc;
use wire::command::execute::{BoundParam, ParamList, locate_params};

/// One execution: a statement and its parameters.
pub(crate) struct Bound<'a> {
    pub statement: &'a ClientStatement,
    /// Where each parameter is.
    pub params: SmallVec<[BoundParam; 8]>,
    /// The parameters as routing sees them.
    pub refs: Vec<ParamRef<'a>>,
    /// Null bitmap.
    pub nulls: &'a [u8],
    pub values: &'a [u8],
    /// Two bytes a parameter.
    pub types: Vec<u8>,
    /// Parameters that came as long data.
    pub long: LongData,
    /// Cursor flags.
    pub flags: u8,
    /// The client has asked for a cursor, and gets all rows at once.
    pub has_declined_cursor: bool,
    /// The worker's number of the text.
    pub key: u64,
}

impl Bound<'_> {
    /// The execution as it is.
    pub(crate) fn request(&self) -> Request {
        self.execution(self.statement.text.clone(), self.key, self.flags)
    }

    /// The same values for a statement that runs this once in the place of this one; never with a cursor.
    pub(crate) fn once<'b>(&'b self, statement: &'b ClientStatement) -> Bound<'b> {
        Bound {
            statement,
            params: self.params.clone(),
            refs: self.refs.clone(),
            nulls: self.nulls,
            values: self.values,
            types: self.types.clone(),
            long: self.long.clone(),
            flags: 0,
            has_declined_cursor: self.has_declined_cursor,
            key: ONCE,
        }
    }

    /// The same for one that has the parameters with these numbers alone, as [`Self::copy_param`] lists them.
    pub(crate) fn some_of<'b>(
        &'b self,
        statement: &'b ClientStatement,
        numbers: &[u16],
        (nulls, types, values, long): (&'b [u8], Vec<u8>, &'b [u8], LongData),
    ) -> Option<Bound<'b>> {
        let is_long = |i: usize| long.iter().any(|(n, _)| usize::from(*n) == i);
        let refs = numbers
            .iter()
            .map(|n| self.refs.get(usize::from(*n)).copied());
        Some(Bound {
            statement,
            params: locate_params(nulls, &types, values, is_long).ok()?,
            refs: refs.collect::<Option<_>>()?,
            nulls,
            values,
            types,
            long,
            flags: 0,
            has_declined_cursor: self.has_declined_cursor,
            key: ONCE,
        })
    }

    /// The same execution, answered with all rows at once.
    pub(crate) fn without_cursor(&self) -> Bound<'_> {
        Bound {
            key: self.key,
            has_declined_cursor: true,
            ..self.once(self.statement)
        }
    }

    /// The execution with another text, which has the same parameters; never with a cursor.
    pub(crate) fn request_with(&self, text: Vec<u8>, key: u64) -> Request {
        self.execution(text.into(), key, 0)
    }

    fn execution(&self, text: Rc<[u8]>, key: u64, flags: u8) -> Request {
        Request::Execute(Rc::new(ExecuteRequest {
            key,
            text,
            flags,
            nulls: self.nulls.to_vec(),
            types: self.types.clone(),
            values: self.values.to_vec(),
            long: self.long.clone(),
        }))
    }

    /// The execution with another text and other parameters.
    pub(crate) fn request_of(&self, text: Rc<[u8]>, key: u64, params: &[InsertParam]) -> Request {
        let mut list = ParamList::default();
        let mut long = Vec::new();
        for param in params {
            match param {
                InsertParam::Id(id) => list.push_u64(*id),
                InsertParam::Client(n) => self.copy_param(*n, &mut list, &mut long),
            }
        }
        let (nulls, types, values) = list.into_parts();
        Request::Execute(Rc::new(ExecuteRequest {
            key,
            text,
            flags: 0,
            nulls,
            types,
            values,
            long,
        }))
    }

    /// Appends the parameters from `first` on to a list for another text, long data as ordinary values.
    pub(crate) fn copy_params_from(&self, first: u16, list: &mut ParamList) {
        for (i, p) in self.params.iter().enumerate().skip(first.into()) {
            match self.long.iter().find(|(n, _)| usize::from(*n) == i) {
                Some((_, bytes)) => {
                    let mut value = Vec::with_capacity(bytes.len() + 9);
                    wire::read::put_lenenc_bytes(&mut value, bytes);
                    list.push(p.kind, Some(&value), false);
                }
                None => {
                    let bytes = p.at.clone().and_then(|at| self.values.get(at));
                    list.push(p.kind, bytes, false);
                }
            }
        }
    }

    /// Appends parameter `n` to a list for another text.
    pub(crate) fn copy_param(&self, n: u16, list: &mut ParamList, long: &mut LongData) {
        let Some(p) = self.params.get(usize::from(n)) else {
            return;
        };
        if let Some((_, bytes)) = self.long.iter().find(|(i, _)| *i == n) {
            long.push((list.len() as u16, bytes.clone()));
        }
        let bytes = p.at.clone().and_then(|at| self.values.get(at));
        list.push(p.kind, bytes, p.long);
    }
}

/// Settings that a server's parser looks at, or that decide types once when a statement is prepared.
const PARSED_WITH: [&str; 16] = [
    "names",
    "sql_mode",
    "old_mode",
    "character_set_client",
    "character_set_connection",
    "character_set_results",
    "collation_connection",
    "character_set_collations",
    "default_collation_for_utf8mb4",
    "div_precision_increment",
    "explicit_defaults_for_timestamp",
    "group_concat_max_len",
    "lc_time_names",
    "system_versioning_asof",
    "time_zone",
    "windowing_use_high_precision",
];

/// The worker's number of a text under the session's settings.
pub(crate) fn statement_key(s: &Session, text: &[u8], database: Option<&Rc<str>>) -> u64 {
    let mut key = Vec::with_capacity(text.len() + 64);
    key.extend_from_slice(text);
    key.push(0xff);
    key.extend_from_slice(database.map_or("", |d| d).as_bytes());
    key.push(0xff);
    // What the server's parser looked at when it prepared.
    let settings = &s.client.settings.plain;
    for name in settings.names().filter(|n| PARSED_WITH.contains(n)) {
        for part in [name, settings.get(name).unwrap_or_default()] {
            key.extend_from_slice(part.as_bytes());
            key.push(0xff);
        }
    }
    // The definitions that a server gives differ.
    key.push(u8::from(s.client.class.extended_metadata));
    s.worker.texts.number(&key)
}
