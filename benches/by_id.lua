-- What an object-relational mapper does to a table that is sharded by another column than its id: a
-- transaction changes one row by that id, and adds one.
sysbench.cmdline.options = {
  rows = {"Rows at the start; the sharding key of each is its id modulo 100", 20000},
  all_columns = {"The UPDATE sets the sharding key too, to what it is", false},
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
