-- Runs as the management account, in one transaction. It must be safe to repeat.
SELECT pg_advisory_xact_lock(hashtextextended('shardwright setup', 0));
DO $$
DECLARE
  name text;
BEGIN
  FOREACH name IN ARRAY ARRAY['shardwright_rows', 'shardwright_owner'] LOOP
    IF to_regrole(name) IS NULL THEN
      EXECUTE format('CREATE ROLE %I NOLOGIN', name);
    END IF;
    EXECUTE format('GRANT %I TO SESSION_USER', name);
  END LOOP;
  EXECUTE format('GRANT CREATE ON DATABASE %I TO shardwright_owner', current_database());
END $$;
GRANT shardwright_rows TO shardwright_owner;
-- Turning foreign key checks off needs this setting.
GRANT SET ON PARAMETER session_replication_role TO shardwright_rows;
