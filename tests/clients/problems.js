// Plants everyday problems, all at once, and checks in a real browser that a few clicks lead from the Overview
// to a page that shows the cause of each. Alerts have their default thresholds.
// PROBLEMS is a list of names with commas, or "all". If SHOTS names a directory, the pages are saved there.
"use strict";
const assert = require("node:assert");
const { setTimeout: pause } = require("node:timers/promises");
const mysql = require("mysql2/promise");
const puppeteer = require("puppeteer-core");

const { ADMIN, PORT, CHROMIUM, PROBLEMS, SHOTS } = process.env;
// Turns a hang into a failure; it does not measure speed.
const DEADLINE_MS = 300000;
const CLICKS_MAX = 3;
// A literal that no page may show.
const SECRET = "confidential";

async function connect(port = PORT) {
  const options = { multipleStatements: true, connectTimeout: DEADLINE_MS };
  return mysql.createConnection({ host: "127.0.0.1", port, user: "root", ...options });
}

async function session() {
  const c = await connect();
  await c.query("USE shop");
  return c;
}

// Repeats `step` in the background; returns a function that stops it.
function repeat(pause_ms, step) {
  let running = true;
  const done = (async () => {
    for (let n = 0; running; n++) {
      await step(n);
      await pause(pause_ms);
    }
  })();
  return () => {
    running = false;
    return done;
  };
}

// Repeats `attempt` until it succeeds, and fails with its last error.
async function eventually(attempt) {
  const until = Date.now() + DEADLINE_MS;
  for (let pause_ms = 200; ; pause_ms = Math.min(2 * pause_ms, 5000)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > until) throw error;
    }
    await pause(pause_ms);
  }
}

// Each problem returns the links to click, as [element, its text], what the last page must then show, as
// [element, its text], and a function that ends the problem.

async function bad_release(c) {
  await c.query("CREATE TABLE cart (id INT PRIMARY KEY, note VARCHAR(20)) SHARD BY HASH (id)");
  const read = (column, n, release) =>
    c.query(`SELECT ${column} FROM cart WHERE id = ${n} AND note <> '${SECRET}' /*release='${release}'*/`);
  const step = (n) => (n % 5 ? read("note", n, "v1") : assert.rejects(read("coupon", n, "v2"), { errno: 1054 }));
  return {
    clicks: [["td.sql", "coupon"]],
    shows: [["#errors", /1054[^]*Unknown column 'coupon'/], ["#tags", /release.*v2/]],
    end: repeat(10, step),
  };
}

async function string_compared_with_number(c) {
  await c.query("CREATE TABLE customer (id INT PRIMARY KEY, phone VARCHAR(20), name TEXT, KEY (phone)) SHARD BY HASH (id)");
  const rows = Array.from({ length: 4000 }, (_, n) => [n, String(5550000 + n), "name"]);
  await c.query("INSERT INTO customer VALUES ?; ANALYZE TABLE customer", [rows]);
  return {
    clicks: [["td.sql", "WHERE phone ="]],
    shows: [["#plan", /full scan/], ["#plan", /Cannot use (key|ref access|range access).*phone/]],
    end: repeat(50, (n) => c.query(`SELECT name FROM customer WHERE phone = ${5550000 + n}`)),
  };
}

async function hot_tenant(c) {
  await c.query("CREATE TABLE orders (tenant_id INT, id INT, PRIMARY KEY (tenant_id, id)) SHARD BY HASH (tenant_id)");
  return {
    clicks: [["main p", "of the writes of shop.orders"]],
    shows: [["#hot", /tenant_id = 42 on s\d has [89]\d % of the writes of shop.orders/]],
    end: repeat(20, (n) => c.query(`INSERT INTO orders VALUES (${n % 10 ? 42 : n}, ${n})`)),
  };
}

// A client of a shard's replica takes a `lock` on a table that the primary keeps changing.
async function blocked_replica(c, shard, lock) {
  const table = `stock_${shard}`;
  await c.query(`CREATE TABLE ${table} (id INT PRIMARY KEY, amount INT)
    SHARD BY LIST (id) (PARTITION one VALUES IN (1) ON ${shard}); INSERT INTO ${table} VALUES (1, 0)`);
  const [instances] = await c.query("SELECT * FROM shardwright.instances WHERE shard = ?", [shard]);
  const replica = instances.find((instance) => instance.role === "replica");
  const holder = await connect(replica.port);
  await eventually(async () => assert((await holder.query(`SELECT id FROM shop.${table}`))[0].length));
  await holder.query(lock(`shop.${table}`));
  const stop = repeat(500, () => c.query(`UPDATE ${table} SET amount = amount + 1 WHERE id = 1`));
  return {
    clicks: [["#problems li", `ReplicaLagging[^]*${replica.name}`]],
    shows: [["#applier", new RegExp(`waits for .*lock.*held by.* thread ${holder.threadId}\\b`)]],
    end: () => Promise.all([stop(), holder.end()]),
  };
}

async function idle_transaction(c) {
  await c.query("CREATE TABLE invoice (id INT PRIMARY KEY, note VARCHAR(20)) SHARD BY HASH (id)");
  await c.query("INSERT INTO invoice VALUES (1, '')");
  await c.query("BEGIN");
  await c.query(`UPDATE invoice SET note = '${SECRET}' WHERE id = 1`);
  return {
    clicks: [["#problems li", "IdleTransaction"]],
    shows: [[`#session-${c.threadId}`, /UPDATE invoice SET note/], [`#session-${c.threadId}`, /\d min/]],
    end: () => c.query("ROLLBACK"),
  };
}

// A blocked replica applies no later CREATE TABLE, and an open transaction may delay one, so they come last.
const PLANTS = {
  bad_release,
  string_compared_with_number,
  hot_tenant,
  replica_row_lock: (c) => blocked_replica(c, "s1", (table) => `BEGIN; SELECT * FROM ${table} LOCK IN SHARE MODE`),
  replica_table_lock: (c) => blocked_replica(c, "s2", (table) => `LOCK TABLES ${table} READ`),
  idle_transaction,
};

// Runs in the page.
function visible_link(selector, text) {
  const element = [...document.querySelectorAll(selector)].find((e) => new RegExp(text).test(e.innerText));
  const link = element?.querySelector("a");
  return link?.checkVisibility() ? link : null;
}

async function follow(page, { clicks, shows }) {
  const text_of = (selector) => page.$$eval(selector, (all) => all.map((e) => e.innerText).join("\n"));
  await page.goto(`http://127.0.0.1:${ADMIN}/`);
  const sources = [await page.content()];
  for (const [selector, text] of clicks) {
    const link = (await page.evaluateHandle(visible_link, selector, text)).asElement();
    assert(link, `${page.url()} has no link in ${selector} with "${text}":\n${await text_of("main")}`);
    // Live sections are replaced every moment, so the click uses no coordinates.
    await Promise.all([page.waitForNavigation(), link.evaluate((a) => a.click())]);
    sources.push(await page.content());
  }
  for (const [selector, text] of shows) {
    assert(text.test(await text_of(selector)), `${page.url()} lacks ${text} in ${selector}:\n${await text_of("main")}`);
  }
  return sources.join();
}

async function main() {
  await (await connect()).query("CREATE DATABASE shop");
  const args = ["--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"];
  const problems = [];
  for (const name of PROBLEMS === "all" ? Object.keys(PLANTS) : PROBLEMS.split(",")) {
    problems.push({ name, ...(await PLANTS[name](await session())) });
  }
  const browser = await puppeteer.launch({ executablePath: CHROMIUM, args, timeout: DEADLINE_MS });
  try {
    const [page] = await browser.pages();
    page.setDefaultTimeout(DEADLINE_MS);
    await page.setViewport({ width: 1280, height: 900 });
    for (const problem of problems) {
      assert(problem.clicks.length <= CLICKS_MAX);
      const seen = await eventually(() => follow(page, problem));
      assert(!seen.includes(SECRET), `${problem.name}: a page shows a literal`);
      assert(!/data-cause[^>]*>one slow shard/i.test(seen), `${problem.name}: the diagnosis blames a shard`);
      if (SHOTS) await page.screenshot({ path: `${SHOTS}/${problem.name}.png`, fullPage: true });
      console.log(`${problem.name}: found on ${page.url()}`);
      await problem.end();
    }
  } finally {
    await browser.close();
  }
  console.log("all fine");
  process.exit(0);
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
