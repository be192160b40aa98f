-- Inserts two rows per transaction into the oltp_insert table. With several shards, most are distributed transactions.
sysbench.cmdline.options = {
  tables = {"Ignored; accepted for compatibility with oltp_insert", 1},
  table_size = {"The largest value of k", 1000},
}

function thread_init()
  connection = sysbench.sql.driver():connect()
end

local function insert()
  connection:query(string.format("INSERT INTO sbtest1 (k, c, pad) VALUES (%d, '%s', '%s')",
    sysbench.rand.default(1, sysbench.opt.table_size), sysbench.rand.string(string.rep("#", 119)),
    sysbench.rand.string(string.rep("#", 59))))
end

function event()
  connection:query("BEGIN")
  insert()
  insert()
  connection:query("COMMIT")
end
