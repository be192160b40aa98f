-- Inserts rows with distinct emails, and with generated ids, into one table.
sysbench.cmdline.options = {
  table = {"The table to insert into", "plain"},
  batch = {"Rows per statement", 1},
}

function thread_init()
  connection = sysbench.sql.driver():connect()
  prefix, count = sysbench.rand.string("@@@@@@@@@@"), 0
end

function event()
  local rows = {}
  for n = 1, sysbench.opt.batch do
    count = count + 1
    rows[n] = string.format("('%s%d@example.com')", prefix, count)
  end
  connection:query(string.format("INSERT INTO %s (email) VALUES %s", sysbench.opt.table, table.concat(rows, ", ")))
end
