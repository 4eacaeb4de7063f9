//! The contexts that runs use, on which it depends who else may see them.

use std::collections::BTreeSet;

use super::{
    Result, Store,
    database::{
        DatabaseSession,
        Value::{self, Text},
    },
    index::insert,
};

/// Steps through the index from one name to the next. DISTINCT would read a row for every run.
const ALL: &str = "WITH RECURSIVE used (name) AS (SELECT (SELECT context FROM run_contexts ORDER \
                   BY context LIMIT 1) UNION ALL SELECT (SELECT context FROM run_contexts WHERE \
                   context > used.name ORDER BY context LIMIT 1) FROM used WHERE name IS NOT \
                   NULL) SELECT name FROM used WHERE name IS NOT NULL";

impl Store {
    /// Returns the contexts of a run; none if they are not recorded.
    pub(crate) async fn contexts_of(&self, run_id: &str) -> Result<BTreeSet<String>> {
        let sql =
            "SELECT context FROM run_contexts WHERE run = (SELECT number FROM runs WHERE id = $1)";
        self.names(sql, &[Text(run_id)]).await
    }

    /// Returns the contexts of all runs.
    pub(crate) async fn contexts(&self) -> Result<BTreeSet<String>> {
        self.names(ALL, &[]).await
    }

    async fn names(&self, sql: &str, values: &[Value<'_>]) -> Result<BTreeSet<String>> {
        let rows = self.database.reader().await?.column::<Vec<u8>>(sql, values).await?;
        let name = |name| {
            String::from_utf8(name)
                .map_err(|_| self.database.damaged("a context's name is no text"))
        };
        rows.into_iter().map(name).collect()
    }
}

/// Records the contexts of a new run.
pub(super) async fn record(
    session: &mut DatabaseSession<'_>,
    run: i64,
    contexts: &BTreeSet<String>,
) -> Result<()> {
    let names: Vec<_> = contexts.iter().map(|name| (run, name.clone().into_bytes())).collect();
    insert(session, "run_contexts (run, context)", &names).await
}
