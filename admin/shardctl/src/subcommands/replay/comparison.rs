//! Compares the responses of the cluster and the reference server, without keeping their rows.

use super::policy::TokenizedSql;
use errors::number::{ER_CHECK_NOT_IMPLEMENTED, ER_NOT_SUPPORTED_YET};
use mysql_async::consts::ColumnType;
use mysql_async::{Row, Value};
use sql::TokenKind;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The error of a statement.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ReplayFailure {
    /// The server's error number; `None` if the connection was lost or timed out.
    pub code: Option<u16>,
    pub message: String,
}

impl fmt::Display for ReplayFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Some(code) => write!(f, "{} ({code})", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl ReplayFailure {
    pub(super) fn remark(&self) -> ReplayRemark {
        match self.code {
            Some(ER_NOT_SUPPORTED_YET | ER_CHECK_NOT_IMPLEMENTED) => {
                RemarkKind::Refused.because(self)
            }
            _ => RemarkKind::Failed.because(self),
        }
    }
}

/// What is notable about an execution, the most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RemarkKind {
    Refused,
    Failed,
    Different,
    /// The responses differ, but those of two plain servers might too.
    Inconclusive,
    Skipped,
}

impl RemarkKind {
    pub(super) fn because(self, detail: impl ToString) -> ReplayRemark {
        ReplayRemark {
            kind: self,
            detail: detail.to_string(),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Different => "different",
            Self::Inconclusive => "inconclusive",
            Self::Skipped => "skipped",
        }
    }
}

/// A finding, or the reason why an execution could not be checked.
pub(super) struct ReplayRemark {
    pub kind: RemarkKind,
    pub detail: String,
}

/// The checksums of a response.
#[derive(Default, PartialEq, Eq)]
pub(super) struct ResultChecksum {
    /// The rows returned or changed.
    pub rows: u64,
    pub insert_id: Option<u64>,
    unordered: u64,
    ordered: u64,
}

impl ResultChecksum {
    pub(super) fn add(&mut self, row: &Row) {
        let mut hasher = DefaultHasher::new();
        for (index, column) in row.columns_ref().iter().enumerate() {
            let value = match row.as_ref(index) {
                Some(Value::Bytes(bytes)) => Some(bytes),
                _ => None,
            };
            let double = value
                .filter(|_| column.column_type() == ColumnType::MYSQL_TYPE_DOUBLE)
                .and_then(|bytes| String::from_utf8_lossy(bytes).parse::<f64>().ok());
            match double {
                // The last digits of a sum depend on the order of its terms.
                Some(double) => format!("{double:.9e}").hash(&mut hasher),
                None => value.hash(&mut hasher),
            }
        }
        self.rows += 1;
        self.unordered = self.unordered.wrapping_add(hasher.finish());
        hasher.write_u64(self.ordered);
        self.ordered = hasher.finish();
    }
}

/// The response of one side.
pub(super) type ReplayResponse = Result<ResultChecksum, ReplayFailure>;

/// Returns what is notable about two responses, if anything.
pub(super) fn compare(
    sql: &TokenizedSql<'_>,
    cluster: &ReplayResponse,
    reference: &ReplayResponse,
) -> Option<ReplayRemark> {
    match (cluster, reference) {
        (Ok(cluster), Ok(reference)) => compare_rows(sql, cluster, reference),
        (Err(error), Err(expected)) if error.code.is_some() && error.code == expected.code => None,
        (Err(error), _) => Some(error.remark()),
        (Ok(_), Err(error)) => {
            let kind = error
                .code
                .map_or(RemarkKind::Inconclusive, |_| RemarkKind::Different);
            Some(kind.because(format!("only the reference server failed: {error}")))
        }
    }
}

fn compare_rows(
    sql: &TokenizedSql<'_>,
    cluster: &ResultChecksum,
    reference: &ResultChecksum,
) -> Option<ReplayRemark> {
    let is_sorted = sql.has_word(&["ORDER"]);
    if cluster.rows == reference.rows && cluster.unordered == reference.unordered {
        let remark = RemarkKind::Inconclusive
            .because("the same rows in another order; ORDER BY may have ties");
        return (is_sorted && cluster.ordered != reference.ordered).then_some(remark);
    }
    let depends_on_order =
        sql.has_word(&["LIMIT", "GROUP_CONCAT", "JSON_ARRAYAGG", "JSON_OBJECTAGG"]);
    Some(if is_volatile(sql) {
        RemarkKind::Inconclusive.because("the result depends on the server, the session or chance")
    } else if cluster.rows != reference.rows {
        let detail = format!(
            "row count {}, but {} on the reference server",
            cluster.rows, reference.rows
        );
        RemarkKind::Different.because(detail)
    } else if depends_on_order && !is_sorted {
        RemarkKind::Inconclusive
            .because("the result depends on the order of rows, and there is no ORDER BY")
    } else if depends_on_order {
        RemarkKind::Different
            .because("other values than on the reference server; check ORDER BY for ties")
    } else {
        RemarkKind::Different.because("other values than on the reference server")
    })
}

/// True if two servers with the same rows and the same clock may compute different values.
pub(super) fn is_volatile(sql: &TokenizedSql<'_>) -> bool {
    let effects = sql.effects();
    effects.differs_between_shards()
        || effects.session
        || effects.insert_id
        || sql.has_kind(TokenKind::SysVar)
        || sql.has_kind(TokenKind::UserVar)
        || sql.starts_with(&["SHOW", "DESC", "DESCRIBE"])
        || sql.has_word(&["CURRENT_USER", "ANY_VALUE"])
        || sql.has_name(&["INFORMATION_SCHEMA", "PERFORMANCE_SCHEMA", "MYSQL", "SYS"])
}
