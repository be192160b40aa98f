-- Sums the accounts of benches/consistent_read.sh.
sysbench.cmdline.options = {
  consistent = {"shardwright_consistent_read", "AUTO"},
  pause = {"Microseconds between reads", 0},
}

local ffi = require("ffi")
ffi.cdef "int usleep(unsigned int microseconds);"

function thread_init()
  connection = sysbench.sql.driver():connect()
  connection:query("SET shardwright_consistent_read = '" .. sysbench.opt.consistent .. "'")
end

function event()
  connection:query("SELECT SUM(balance) FROM account")
  if sysbench.opt.pause > 0 then ffi.C.usleep(sysbench.opt.pause) end
end
