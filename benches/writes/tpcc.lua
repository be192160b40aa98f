-- The five transactions of TPC-C, for tpcc.py. Each thread has its own warehouse. As in the standard, 1% of
-- order lines and 15% of payments involve another one. Items and customers are few, and chosen uniformly.
sysbench.cmdline.options = {
  items = {"Number of items", 500},
  customers = {"Customers per district", 30},
}

local DISTRICTS = 10
local db, home, card

local function random(low, high) return sysbench.rand.uniform(low, high) end
local function chance(percent) return random(1, 100) <= percent end
local function query(text, ...) return db:query(text:format(...)) end
local function district(w, d) return ("w = %d AND d = %d"):format(w, d) end

-- The first column of the first row, or nil.
local function value(text, ...)
  local result = query(text, ...)
  if result and result.nrows > 0 then return result:fetch_row()[1] end
end

local function warehouse(remote_percent)
  local count = sysbench.opt.threads
  if count == 1 or not chance(remote_percent) then return home end
  return (home - 1 + random(1, count - 1)) % count + 1
end

-- A customer's id; 60% are the middle one of those with some last name.
local function customer(where)
  local c = random(1, sysbench.opt.customers)
  if chance(40) then return c end
  local found = query("SELECT c FROM customer WHERE %s AND last_name = 'last%d' ORDER BY first_name",
    where, math.floor(c / 3))
  for _ = 1, math.ceil(tonumber(found.nrows) / 2) do c = found:fetch_row()[1] end
  return c
end

local function new_order(d)
  local where = district(home, d)
  local c = random(1, sysbench.opt.customers)
  local items = {}
  for line = 1, random(5, 15) do items[line] = random(1, sysbench.opt.items) end
  table.sort(items) -- a common lock order
  if chance(1) then items[#items] = 0 end -- an unknown item
  query([[SELECT discount, last_name, credit, tax FROM customer JOIN warehouse ON warehouse.w = customer.w
    WHERE customer.w = %d AND d = %d AND c = %d]], home, d, c)
  local o = value("SELECT next_order, tax FROM district WHERE %s FOR UPDATE", where)
  query("UPDATE district SET next_order = %d WHERE %s", o + 1, where)
  query("INSERT INTO orders VALUES (%d, %d, %d, %d, NOW(), NULL, %d)", home, d, o, c, #items)
  query("INSERT INTO new_order VALUES (%d, %d, %d)", home, d, o)
  for line, i in ipairs(items) do
    local price = value("SELECT price, name FROM item WHERE i = %d", i)
    if not price then return "ROLLBACK" end
    local w = warehouse(1)
    local quantity = random(1, 10)
    local left = value("SELECT quantity, info FROM stock WHERE w = %d AND i = %d FOR UPDATE", w, i) - quantity
    query([[UPDATE stock SET quantity = %d, ytd = ytd + %d, order_count = order_count + 1,
      remote_count = remote_count + %d WHERE w = %d AND i = %d]],
      left < 10 and left + 91 or left, quantity, w == home and 0 or 1, w, i)
    query("INSERT INTO order_line VALUES (%d, %d, %d, %d, %d, %d, NULL, %d, %.2f, 'info')",
      home, d, o, line, i, w, quantity, quantity * price)
  end
end

local function payment(d)
  local amount = random(1, 5000)
  query("UPDATE warehouse SET ytd = ytd + %d WHERE w = %d", amount, home)
  query("SELECT name FROM warehouse WHERE w = %d", home)
  query("UPDATE district SET ytd = ytd + %d WHERE %s", amount, district(home, d))
  query("SELECT name FROM district WHERE %s", district(home, d))
  local customer_w = warehouse(15)
  local customer_d = customer_w == home and d or random(1, DISTRICTS)
  local where = district(customer_w, customer_d)
  local c = customer(where)
  local credit = value("SELECT credit, last_name, balance FROM customer WHERE %s AND c = %d FOR UPDATE",
    where, c)
  local note = credit == "BC" and (", data = LEFT(CONCAT('%d ', data), 500)"):format(amount) or ""
  query([[UPDATE customer SET balance = balance - %d, ytd = ytd + %d, payments = payments + 1%s
    WHERE %s AND c = %d]], amount, amount, note, where, c)
  query("INSERT INTO history VALUES (%d, %d, %d, %d, %d, NOW(), %d)",
    home, d, customer_w, customer_d, c, amount)
end

local function order_status(d)
  local where = district(home, d)
  local c = customer(where)
  query("SELECT balance, first_name, last_name FROM customer WHERE %s AND c = %d", where, c)
  local o = value("SELECT o, entered, carrier FROM orders WHERE %s AND c = %d ORDER BY o DESC LIMIT 1",
    where, c)
  query("SELECT i, supply_w, quantity, amount, delivered FROM order_line WHERE %s AND o = %d", where, o or 0)
end

local function delivery()
  local carrier = random(1, 10)
  for d = 1, DISTRICTS do
    local where = district(home, d)
    -- Needs no lock, as only this thread delivers for the warehouse.
    local o = value("SELECT o FROM new_order WHERE %s ORDER BY o LIMIT 1", where)
    if o then
      local order = ("%s AND o = %d"):format(where, o)
      query("DELETE FROM new_order WHERE %s", order)
      local c = value("SELECT c FROM orders WHERE %s", order)
      query("UPDATE orders SET carrier = %d WHERE %s", carrier, order)
      query("UPDATE order_line SET delivered = NOW() WHERE %s", order)
      local total = value("SELECT SUM(amount) FROM order_line WHERE %s", order)
      query("UPDATE customer SET balance = balance + %s, deliveries = deliveries + 1 WHERE %s AND c = %d",
        total, where, c)
    end
  end
end

local function stock_level(d)
  local o = value("SELECT next_order FROM district WHERE %s", district(home, d))
  query([[SELECT COUNT(DISTINCT s.i) FROM order_line l JOIN stock s ON s.w = l.w AND s.i = l.i
    WHERE l.w = %d AND l.d = %d AND l.o >= %d AND l.o < %d AND s.quantity < %d]],
    home, d, math.max(o - 20, 0), o, random(10, 20))
end

-- The standard's deck of 23 cards. Threads start at different cards, so that short runs have the right mix.
local deck = {}
local rare = {[3] = order_status, [6] = delivery, [10] = stock_level}
for n = 1, 10 do
  table.insert(deck, new_order)
  table.insert(deck, payment)
  if rare[n] then table.insert(deck, rare[n]) end
end

function thread_init()
  db = sysbench.sql.driver():connect()
  home = sysbench.tid + 1
  card = 3 * sysbench.tid
end

function sysbench.hooks.before_restart_event() query("ROLLBACK") end

function event()
  query("BEGIN")
  query(deck[card % #deck + 1](random(1, DISTRICTS)) or "COMMIT")
  card = card + 1
end
