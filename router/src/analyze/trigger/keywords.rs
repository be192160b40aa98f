//! Space-separated lists of keywords with a known meaning. Any other word may be the name of anything.

/// Expression keywords that may precede a parenthesis.
pub(super) const OPERATOR_KEYWORDS: &str =
    "AND BETWEEN CASE DIV ELSE ELSEIF IF IN LIKE MOD NOT OR REGEXP RLIKE THEN WHEN XOR";

/// Clause keywords that may precede a parenthesis in statements on tables.
pub(super) const CLAUSE_KEYWORDS: &str = "AS BY EXISTS FROM ON SELECT VALUE VALUES WHERE";

/// Statement and expression keywords that do not name an object.
pub(super) const PLAIN_KEYWORDS: &str = "\
    AND AS BEGIN BETWEEN BINARY BOTH CASE COLLATE CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP DAY DAY_HOUR \
    DECLARE DEFAULT DIV ELSE ELSEIF END ESCAPE FALSE FROM HOUR IF IN INTERVAL IS LEADING LIKE MESSAGE_TEXT \
    MICROSECOND MINUTE MOD MONTH MYSQL_ERRNO NOT NULL OR QUARTER REGEXP RLIKE SECOND SET SIGNAL SQLSTATE \
    THEN TRAILING TRUE UNKNOWN USING UTC_DATE UTC_TIME UTC_TIMESTAMP VALUE WEEK WHEN XOR YEAR";

/// Type names in DECLARE and CAST.
pub(super) const TYPES: &str = "\
    BIGINT BOOL BOOLEAN CHAR CHARACTER DATE DATETIME DEC DECIMAL DOUBLE FLOAT INT INTEGER JSON LONGTEXT \
    MEDIUMINT MEDIUMTEXT NUMERIC PRECISION REAL SIGNED SMALLINT TEXT TIME TIMESTAMP TINYINT UNSIGNED VARCHAR";

/// Keywords of statements that may change session state.
pub(super) const SESSION_KEYWORDS: &str = "CALL PREPARE EXECUTE TEMPORARY SESSION LOCAL GLOBAL";

/// Keywords that are values, even if the table has a column of that name.
pub(super) const VALUES: &str =
    "CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP FALSE NULL TRUE UTC_DATE UTC_TIME UTC_TIMESTAMP";
