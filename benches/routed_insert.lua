-- oltp_insert with client-side routing: each row goes to a uniformly random server, as with hash sharding.
sysbench.cmdline.options = {
  tables = {"Ignored; accepted for compatibility with oltp_insert", 1},
  table_size = {"The largest value of k", 1000},
}

function thread_init()
  local driver, seen = sysbench.sql.driver(), {}
  servers = {}
  -- sysbench assigns ports to connections round-robin across all threads.
  while #servers < #sysbench.opt.mysql_port do
    local connection = driver:connect()
    local port = connection:query_row("SELECT @@port")
    if seen[port] then
      connection:disconnect()
    else
      seen[port], servers[#servers + 1] = true, connection
    end
  end
end

function event()
  servers[sysbench.rand.uniform(1, #servers)]:query(string.format(
    "INSERT INTO sbtest1 (id, k, c, pad) VALUES (0, %d, '%s', '%s')",
    sysbench.rand.default(1, sysbench.opt.table_size), sysbench.rand.string(string.rep("#", 119)),
    sysbench.rand.string(string.rep("#", 59))))
end
