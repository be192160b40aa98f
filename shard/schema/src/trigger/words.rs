//! Words of which is known what they do. What is in no list may be the name of anything. The words of a
//! list stand between spaces.

/// Words of expressions that may stand in front of a parenthesis.
pub(super) const IN_FRONT: &str =
    "AND BETWEEN CASE DIV ELSE ELSEIF IF IN LIKE MOD NOT OR REGEXP RLIKE THEN WHEN XOR";

/// More of these, in statements on tables.
pub(super) const OF_TABLES: &str = "AS BY EXISTS FROM ON SELECT VALUE VALUES WHERE";

/// Words of statements and expressions that name nothing.
pub(super) const PLAIN: &str = "\
    AND AS BEGIN BETWEEN BINARY BOTH CASE COLLATE CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP DAY DAY_HOUR \
    DECLARE DEFAULT DIV ELSE ELSEIF END ESCAPE FALSE FROM HOUR IF IN INTERVAL IS LEADING LIKE MESSAGE_TEXT \
    MICROSECOND MINUTE MOD MONTH MYSQL_ERRNO NOT NULL OR QUARTER REGEXP RLIKE SECOND SET SIGNAL SQLSTATE \
    THEN TRAILING TRUE UNKNOWN USING UTC_DATE UTC_TIME UTC_TIMESTAMP VALUE WEEK WHEN XOR YEAR";

/// Types, of DECLARE and CAST.
pub(super) const TYPES: &str = "\
    BIGINT BOOL BOOLEAN CHAR CHARACTER DATE DATETIME DEC DECIMAL DOUBLE FLOAT INT INTEGER JSON LONGTEXT \
    MEDIUMINT MEDIUMTEXT NUMERIC PRECISION REAL SIGNED SMALLINT TEXT TIME TIMESTAMP TINYINT UNSIGNED VARCHAR";

/// Words of statements that may change more of a session than rows.
pub(super) const CHANGES: &str = "CALL PREPARE EXECUTE TEMPORARY SESSION LOCAL GLOBAL";

/// Words that are values, also where a table has a column of that name.
pub(super) const VALUES: &str =
    "CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP FALSE NULL TRUE UTC_DATE UTC_TIME UTC_TIMESTAMP";
