-- A typical ORM workload on a table whose sharding key is not its id: each
-- transaction updates one row by id and inserts one.
sysbench.cmdline.options = {
  rows = {"Initial row count; a row's sharding key is its id modulo 100", 20000},
  all_columns = {"The UPDATE also sets the sharding key to its current value", false},
}

function thread_init()
  connection = sysbench.sql.driver():connect()
end

function event()
  local id = sysbench.rand.uniform(1, sysbench.opt.rows)
  local key = sysbench.opt.all_columns and string.format("tenant = %d, ", id % 100) or ""
  connection:query("BEGIN")
  connection:query(string.format("UPDATE o SET %sv = v + 1 WHERE id = %d", key, id))
  connection:query(string.format("INSERT INTO o (tenant) VALUES (%d)", id % 100))
  connection:query("COMMIT")
end
