-- Two updates in a transaction; `apart` says whether they are on two shards. Ids come from benches/transfer.sh.
local ffi = require("ffi")
ffi.cdef [[
typedef struct { long s; long ns; } shardwright_time;
int clock_gettime(int clock, shardwright_time *time);
]]

sysbench.cmdline.options = {
  mode = {"shardwright_transaction_mode; by_hand: client-side XA, directly on the shards' ports", "auto"},
  apart = {"The second row is on another shard", true},
  table = {"The accounts table", "account"},
  left = {"Ids on the first shard", ""},
  right = {"Ids on the second shard", ""},
}

local function ids(text)
  local list = {}
  for id in text:gmatch("%d+") do list[#list + 1] = tonumber(id) end
  return list
end

local time = ffi.new("shardwright_time")
local function now_us()
  ffi.C.clock_gettime(1, time)
  return tonumber(time.s) * 1e6 + tonumber(time.ns) / 1e3
end

local function has(connection, id)
  return connection:query_row("SELECT COUNT(*) FROM account WHERE id = " .. id) == "1"
end

function thread_init()
  commits, transfers = {}, 0
  left, right = ids(sysbench.opt.left), ids(sysbench.opt.right)
  if not sysbench.opt.apart then right = left end
  if sysbench.opt.mode ~= "by_hand" then
    connection = sysbench.sql.driver():connect()
    connection:query("SET shardwright_transaction_mode = " .. sysbench.opt.mode)
    return
  end
  -- sysbench assigns ports to connections round-robin across all threads.
  while not (first and second) do
    local one = sysbench.sql.driver():connect()
    if has(one, left[1]) then first = first or one else second = second or one end
  end
end

local function change(amount, id)
  return string.format("UPDATE %s SET balance = balance %s WHERE id = %d", sysbench.opt.table, amount, id)
end

local function by_hand(a, b)
  transfers = transfers + 1
  local xid = string.format("'%d-%d'", sysbench.tid, transfers)
  first:query("XA START " .. xid)
  first:query(change("- 1", a))
  second:query("XA START " .. xid)
  second:query(change("+ 1", b))
  local began = now_us()
  for _, verb in ipairs({"END", "PREPARE", "COMMIT"}) do
    first:query("XA " .. verb .. " " .. xid)
    second:query("XA " .. verb .. " " .. xid)
  end
  return began
end

local function through_proxy(a, b)
  connection:query("BEGIN")
  connection:query(change("- 1", a))
  connection:query(change("+ 1", b))
  local began = now_us()
  connection:query("COMMIT")
  return began
end

function event()
  local a = left[sysbench.rand.uniform(1, #left)]
  local b = right[sysbench.rand.uniform(1, #right)]
  -- Lock rows in a fixed order to avoid deadlocks.
  if not sysbench.opt.apart and a > b then a, b = b, a end
  local began = (sysbench.opt.mode == "by_hand" and by_hand or through_proxy)(a, b)
  commits[#commits + 1] = now_us() - began
end

function thread_done()
  table.sort(commits)
  print("commit " .. (commits[math.ceil(#commits / 2)] or 0))
end
