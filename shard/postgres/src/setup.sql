-- Follows roles.sql, in its transaction. It must be safe to repeat.
SET LOCAL ROLE shardwright_owner;
CREATE SCHEMA IF NOT EXISTS shardwright_sys;
GRANT USAGE ON SCHEMA shardwright_sys TO shardwright_rows;
CREATE SEQUENCE IF NOT EXISTS shardwright_sys.change_position;
GRANT USAGE ON shardwright_sys.change_position TO shardwright_rows;

-- These fail where a MySQL server would report an error or a warning. The statement then runs there.
CREATE OR REPLACE FUNCTION shardwright_sys.within(n numeric, low numeric, high numeric) RETURNS numeric
LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  IF n NOT BETWEEN low AND high THEN RAISE numeric_value_out_of_range; END IF;
  RETURN n;
END $$;
CREATE OR REPLACE FUNCTION shardwright_sys.unrounded(n numeric, scale int) RETURNS numeric
LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  IF n <> round(n, scale) THEN RAISE numeric_value_out_of_range; END IF;
  RETURN n;
END $$;
CREATE OR REPLACE FUNCTION shardwright_sys.fitting(s text, length bigint) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  IF char_length(s) > length THEN RAISE string_data_right_truncation; END IF;
  RETURN s;
END $$;
CREATE OR REPLACE FUNCTION shardwright_sys.in_calendar(t timestamp) RETURNS timestamp
LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
BEGIN
  IF t < '0001-01-01' OR t >= '10000-01-01' THEN RAISE datetime_field_overflow; END IF;
  RETURN t;
END $$;

-- PostgreSQL skips a row that the awaited transaction has deleted and inserted again, whereas InnoDB finds the
-- new one. So a statement that has locked fewer rows than its snapshot has must run again.
CREATE OR REPLACE FUNCTION shardwright_sys.all_locked(locked bigint, seen bigint) RETURNS bigint
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  IF locked < seen THEN RAISE SQLSTATE '22SW1'; END IF;
  RETURN locked;
END $$;

-- The aggregate `first` returns the first value that is not NULL.
CREATE OR REPLACE FUNCTION shardwright_sys.first_of(a anyelement, b anyelement) RETURNS anyelement
LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE AS 'SELECT a';
CREATE OR REPLACE AGGREGATE shardwright_sys.first(anyelement) (
  SFUNC = shardwright_sys.first_of, STYPE = anyelement, PARALLEL = SAFE
);

-- Returns a table's next AUTO_INCREMENT value. Unless that differs from `expected`, reserves `count` values
-- and raises the counter to `lowest`. Like a sequence, the counter is not transactional.
CREATE OR REPLACE FUNCTION shardwright_sys.advance_ids(counter regclass, expected bigint, count bigint, lowest bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  next_id bigint := pg_sequence_last_value(counter) + 1;
BEGIN
  IF count > 0 OR lowest > next_id THEN
    BEGIN
      PERFORM pg_advisory_xact_lock(counter::oid::int, 0);
      next_id := pg_sequence_last_value(counter) + 1;
      IF expected IS NULL OR expected = next_id THEN
        PERFORM setval(counter, greatest(next_id + count, lowest) - 1);
      END IF;
      -- Only a rollback releases the lock before the transaction ends.
      RAISE SQLSTATE 'SW001';
    EXCEPTION WHEN SQLSTATE 'SW001' THEN
    END;
  END IF;
  RETURN next_id;
END $$;

-- Waits for the transactions that have changed a table and are prepared by now, or with `is_any` are open.
-- InnoDB makes a locking read wait for their new rows, which PostgreSQL would skip.
CREATE OR REPLACE FUNCTION shardwright_sys.await_writers(target regclass, is_any boolean) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  waiting text[];
  deadline timestamptz := clock_timestamp() + current_setting('lock_timeout')::interval;
BEGIN
  LOOP
    waiting := ARRAY(
      SELECT virtualtransaction FROM pg_locks
      WHERE (pid IS NULL OR is_any AND pid <> pg_backend_pid()) AND relation = target
        AND mode = 'RowExclusiveLock'
        AND (waiting IS NULL OR virtualtransaction = ANY(waiting)));
    EXIT WHEN cardinality(waiting) = 0;
    IF clock_timestamp() > deadline THEN RAISE lock_not_available; END IF;
    PERFORM pg_sleep(0.002);
  END LOOP;
END $$;
