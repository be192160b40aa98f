-- Transfers from an account on one shard to an account on another.
sysbench.cmdline.options = {
  mode = {"shardwright_transaction_mode", "auto"},
  left = {"Ids on the first shard", ""},
  right = {"Ids on the second shard", ""},
}

local function ids(text)
  local list = {}
  for id in text:gmatch("%d+") do list[#list + 1] = tonumber(id) end
  return list
end

function thread_init()
  left = ids(sysbench.opt.left)
  right = ids(sysbench.opt.right)
  connection = sysbench.sql.driver():connect()
  connection:query("SET shardwright_transaction_mode = " .. sysbench.opt.mode)
end

local function change(amount, accounts)
  local id = accounts[sysbench.rand.uniform(1, #accounts)]
  connection:query(string.format("UPDATE account SET balance = balance %s WHERE id = %d", amount, id))
end

function event()
  connection:query("BEGIN")
  change("- 1", left)
  change("+ 1", right)
  connection:query("COMMIT")
end
