//! PostgreSQL stays behind its adapter: other code asks for a `catalog::Capability`. Comments and messages
//! may name the engine.

use crate::source::sources;

/// Modules that may name the engine, with their submodules.
const ALLOWED_MODULES: &[&str] = &[
    // The adapter.
    "router/postgres",
    "shard/postgres",
    // Its counterparts in other layers.
    "admin/control/src/postgres",
    "backup/src/job/postgres",
    "backup/src/postgres",
    "backup/src/restore/postgres_target",
    "protocol/errors/src/postgres",
    "rebalance/src/preflight/postgres",
    "shard/schema/src/postgres",
    // Users choose an engine here.
    "admin/shardctl",
    "admin/types",
    "src/quickstart",
];

/// Other files that may name the engine.
const ALLOWED_FILES: &[&str] = &[
    // Capabilities and refusals.
    "meta/catalog/src/engine.rs",
    "router/src/plan/engine_limits.rs",
    "shard/src/login.rs",
    // The catalog's record of the servers.
    "meta/catalog/src/command.rs",
    "meta/catalog/src/command/apply.rs",
    "meta/catalog/src/format.rs",
    "meta/catalog/src/restore.rs",
    "meta/catalog/src/shard.rs",
    // Configuring, adding and opening a shard.
    "admin/control/src/cluster.rs",
    "admin/control/src/controller.rs",
    "admin/control/src/controller/new_server.rs",
    "admin/control/src/inspection.rs",
    "admin/control/src/shard_config.rs",
    "admin/control/src/shards.rs",
    "admin/src/api/shards.rs",
    "src/cli.rs",
    "src/config.rs",
    "src/role/proxy.rs",
    // Backups, and the checks before a move.
    "admin/control/src/backups.rs",
    "backup/src/job/base_copy.rs",
    "backup/src/job/recorder.rs",
    "backup/src/job/schedule.rs",
    "backup/src/manifest.rs",
    "backup/src/restore.rs",
    "rebalance/src/preflight/job_checks.rs",
];

fn names_engine(line: &str) -> bool {
    let is_named = line.to_lowercase().contains("postgres") || line.contains("Engine::MySql");
    is_named && line != "mod postgres;"
}

#[test]
fn only_listed_files_name_the_engine() {
    let mut wrong = Vec::new();
    for source in sources() {
        let path = source.path.display().to_string();
        let module = source.path.with_extension("");
        // A crate root exports the names of its modules.
        let is_allowed = source.path.ends_with("lib.rs")
            || ALLOWED_FILES.contains(&path.as_str())
            || ALLOWED_MODULES
                .iter()
                .any(|allowed| module.starts_with(allowed));
        let mut code = source.code.lines().take(source.tests_begin());
        if !is_allowed && code.any(names_engine) {
            wrong.push(path);
        }
    }
    assert!(
        wrong.is_empty(),
        "ask for a Capability instead of naming the engine in {wrong:?}"
    );
}

#[test]
fn planted_engine_checks_are_found() {
    assert!(names_engine("if shard.postgres.is_some() {"));
    assert!(names_engine("engine == Engine::MySql"));
    assert!(!names_engine("shard.has(Capability::Binlog)"));
}
