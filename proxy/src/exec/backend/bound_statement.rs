//! A prepared statement bound to the parameters of one execution, and its statement cache key.

use super::request::{Execute as ExecuteRequest, Request};
use crate::session::client_state::ClientState;
use crate::session::long_data::{LongData, long_value};
use crate::session::prepared_statements::ClientStatement;
use crate::worker::Worker;
use router::bind::args::ParamRef;
use router::bind::insert::split::Param as InsertParam;
use shard::prepared::ONCE;
use smallvec::SmallVec;
use std::rc::Rc;
use wire::command::execute::{BoundParam, ParamList, locate_params};

/// A prepared statement with the parameters of one execution.
#[derive(Clone)]
pub(crate) struct BoundStatement<'a> {
    /// The client's statement, which keeps the cursor if one is requested.
    pub cursor_owner: Option<&'a ClientStatement>,
    /// The statement's text, or one that replaces it for this execution.
    pub text: Rc<[u8]>,
    /// The location of each parameter in `values`.
    pub params: SmallVec<[BoundParam; 8]>,
    /// The parameters as routing arguments.
    pub refs: Vec<ParamRef<'a>>,
    /// Null bitmap.
    pub nulls: &'a [u8],
    pub values: &'a [u8],
    /// Parameter types, two bytes each.
    pub types: Vec<u8>,
    /// Parameters sent with `COM_STMT_SEND_LONG_DATA`.
    pub long: LongData,
    /// Cursor flags.
    pub flags: u8,
    /// The client's cursor request was declined, so it gets all rows at once.
    pub has_declined_cursor: bool,
    /// The worker's statement cache key for the text.
    pub key: u64,
}

impl<'a> BoundStatement<'a> {
    /// Locates the parameters of an execution without a cursor, which is not cached until it gets a key.
    pub(crate) fn new(
        text: Rc<[u8]>,
        nulls: &'a [u8],
        types: Vec<u8>,
        values: &'a [u8],
        long: LongData,
    ) -> Result<Self, wire::Malformed> {
        let is_long = |i: usize| long_value(&long, i).is_some();
        let params = locate_params(nulls, &types, values, is_long)?;
        let mut refs = Vec::with_capacity(params.len());
        for param in &params {
            refs.push(param.value(values)?.into());
        }
        Ok(Self {
            cursor_owner: None,
            text,
            params,
            refs,
            nulls,
            values,
            types,
            long,
            flags: 0,
            has_declined_cursor: false,
            key: ONCE,
        })
    }

    /// Returns the request for the unchanged execution.
    pub(crate) fn request(&self) -> Request {
        self.execution(self.text.clone(), self.key, self.flags)
    }

    /// Binds the same values to a one-off text that replaces the statement. Never opens a cursor.
    pub(crate) fn for_substitute(&self, text: &[u8]) -> Self {
        Self {
            text: text.into(),
            flags: 0,
            key: ONCE,
            ..self.clone()
        }
    }

    /// Returns the same execution with its cursor request declined.
    pub(crate) fn without_cursor(&self) -> BoundStatement<'_> {
        BoundStatement {
            flags: 0,
            has_declined_cursor: true,
            ..self.clone()
        }
    }

    /// Returns a request for another text that has the same parameters. Never opens a cursor.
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

    /// Returns a request for another text with a different parameter list.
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

    /// Appends the parameters from `first` on to the list for another text. Long data becomes ordinary
    /// values.
    pub(crate) fn copy_params_from(&self, first: u16, list: &mut ParamList) {
        for (i, p) in self.params.iter().enumerate().skip(first.into()) {
            match long_value(&self.long, i) {
                Some(bytes) => {
                    let mut value = Vec::with_capacity(bytes.len() + 9);
                    wire::read::put_lenenc_bytes(&mut value, bytes);
                    list.push(p.kind, Some(&value));
                }
                None => {
                    let bytes = p.at.clone().and_then(|at| self.values.get(at));
                    list.push(p.kind, bytes);
                }
            }
        }
    }

    /// Appends parameter `index` to the list for another text.
    fn copy_param(&self, index: u16, list: &mut ParamList, long: &mut LongData) {
        let Some(param) = self.params.get(usize::from(index)) else {
            return;
        };
        if let Some(bytes) = long_value(&self.long, index.into()) {
            long.push((list.len() as u16, bytes.clone()));
        }
        let bytes = param.at.clone().and_then(|at| self.values.get(at));
        if param.long {
            list.push_long_data(param.kind);
        } else {
            list.push(param.kind, bytes);
        }
    }
}

/// Returns the parameters at `indexes`, and their long data, for another text.
pub(crate) fn select_params(
    bound: Option<&BoundStatement<'_>>,
    indexes: &[u16],
) -> (ParamList, LongData) {
    let mut list = ParamList::default();
    let mut long = Vec::new();
    if let Some(bound) = bound {
        for index in indexes {
            bound.copy_param(*index, &mut list, &mut long);
        }
    }
    (list, long)
}

/// Settings that affect a server's parser, or that fix types when a statement is prepared.
const PREPARE_SETTINGS: [&str; 16] = [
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

/// Returns the worker's statement cache key for a text under the session's settings.
pub(crate) fn statement_key(
    worker: &Worker,
    client: &ClientState,
    text: &[u8],
    database: Option<&Rc<str>>,
) -> u64 {
    let mut key = Vec::with_capacity(text.len() + 64);
    key.extend_from_slice(text);
    key.push(0xff);
    key.extend_from_slice(database.map_or("", |d| d).as_bytes());
    key.push(0xff);
    // Include the settings that the server uses at prepare time.
    let settings = &client.settings.plain;
    for name in settings.names().filter(|n| PREPARE_SETTINGS.contains(n)) {
        for part in [name, settings.get(name).unwrap_or_default()] {
            key.extend_from_slice(part.as_bytes());
            key.push(0xff);
        }
    }
    // Extended metadata changes the column definitions that a server returns.
    key.push(u8::from(client.class.extended_metadata));
    worker.texts.number(&key)
}
