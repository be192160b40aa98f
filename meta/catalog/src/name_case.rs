//! Support for shards that store database and table names in lower case (`lower_case_table_names=1`).

use crate::command::Rejected;
use crate::model::{Catalog, TableName};

fn has_uppercase(name: &str) -> bool {
    name.chars().any(|c| c.to_lowercase().next() != Some(c))
}

fn table_has_uppercase(name: &TableName) -> bool {
    has_uppercase(&name.database) || has_uppercase(&name.table)
}

impl Catalog {
    /// Records the setting. Existing names are not lowercased: servers that were started with the setting by
    /// mistake still have the uppercase names, and would become unusable.
    pub(crate) fn set_name_case(&mut self, lower_case: bool) -> Result<(), Rejected> {
        if let Some(name) = self.find_uppercase_name().filter(|_| lower_case) {
            return Err(Rejected::Invalid(format!(
                "the catalog contains the name {name}, which is not in lower case"
            )));
        }
        self.lower_case_names = lower_case;
        Ok(())
    }

    fn find_uppercase_name(&self) -> Option<String> {
        let of_traffic = self.traffic.values().flat_map(|rule| &rule.database);
        let mut databases = self.databases.keys().chain(of_traffic);
        let of_jobs = self.jobs.values().flat_map(|job| &job.objects);
        let mut tables = self.tables.keys().chain(self.rules.keys()).chain(of_jobs);
        let database = databases.find(|name| has_uppercase(name)).cloned();
        database.or_else(|| {
            tables
                .find(|t| table_has_uppercase(t))
                .map(TableName::to_string)
        })
    }

    /// Rejects names with uppercase letters if the shards store names in lower case, because no statement
    /// could find them.
    pub(crate) fn check_name_case(&self, names: &[TableName]) -> Result<(), Rejected> {
        let mut names = names.iter().filter(|_| self.lower_case_names);
        match names.find(|name| table_has_uppercase(name)) {
            Some(name) => Err(Rejected::Invalid(format!(
                "the shards store names in lower case, but {name} has an uppercase letter"
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, PendingRule};

    const FOLD: Command = Command::SetNameCase { lower_case: true };

    fn rule(table: &str) -> Command {
        let table = TableName::new("d", table);
        let clause = "HASH (id)".to_string();
        let rule = PendingRule { clause };
        Command::PutRule { table, rule }
    }

    #[test]
    fn names_are_case_sensitive_by_default() {
        let read = |catalog: &Catalog| {
            let text = serde_json::to_string(catalog).unwrap();
            let read: Catalog = serde_json::from_str(&text).unwrap();
            (text.contains("lower_case_names"), read.lower_case_names)
        };
        assert_eq!(read(&Catalog::default()), (false, false));
        assert_eq!(
            read(&Catalog::default().apply(&FOLD).unwrap()),
            (true, true)
        );
    }

    #[test]
    fn uppercase_names_conflict_with_lower_case_table_names() {
        let with_capital = Catalog::default().apply(&rule("Äb")).unwrap();
        let why = with_capital.apply(&FOLD).unwrap_err().to_string();
        assert!(why.contains("d.Äb"), "{why}");
        let folded = Catalog::default().apply(&rule("äb")).unwrap();
        let folded = folded.apply(&FOLD).unwrap();
        assert!(folded.apply(&rule("T")).is_err() && folded.apply(&rule("t")).is_ok());
    }
}
