//! Every form of KILL refers to proxy connection ids and is never forwarded to a shard.

use crate::harness::cluster::{connect, error_of, shared};
use crate::harness::wait::eventually;
use crate::query::syntax::all_fail_with;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn kill_resolves_its_operand_in_the_proxy() {
    let mut c = connect(shared().port).await;
    run(&mut c, &["PREPARE k FROM 'KILL ?'"]).await;
    for form in [
        "KILL @id",
        "kill connection @unsigned",
        "KILL (#)",
        "KILL '#'",
        "EXECUTE k USING @id",
        "EXECUTE k USING @unsigned",
        "EXECUTE IMMEDIATE 'KILL @id'",
        "SET STATEMENT max_statement_time = 100 FOR KILL @id",
        "KILL ?",
    ] {
        let mut victim = connect(shared().port).await;
        let id = victim.id();
        let set = format!("SET @id = {id}, @unsigned = CAST({id} AS UNSIGNED)");
        run(&mut c, &[&set]).await;
        match form {
            "KILL ?" => c.exec_drop(form, (id,)).await.unwrap(),
            _ => run(&mut c, &[&form.replace('#', &id.to_string())]).await,
        }
        eventually(form, async || victim.ping().await.is_err()).await;
    }
    assert_eq!(error_of(&mut c, "KILL @unset").await.0, 1094);
    assert_eq!(error_of(&mut c, "KILL QUERY CONNECTION_ID()").await.0, 1317);
    let _ = c.query_drop("KILL CONNECTION_ID()").await;
    eventually("the session has killed itself", async || {
        c.ping().await.is_err()
    })
    .await;
}

#[tokio::test]
async fn other_forms_of_kill_are_refused() {
    let mut c = connect(shared().port).await;
    run(&mut c, &["SET sql_mode = ORACLE"]).await;
    let forms = [
        "KILL USER nobody",
        "KILL QUERY ID 0",
        "KILL (SELECT 0)",
        "PREPARE k FROM 'KILL ABS(0)'",
        "BEGIN NOT ATOMIC KILL 0; END",
        "DECLARE BEGIN KILL 0; END",
    ];
    all_fail_with(&mut c, 1235, &forms).await;
}
