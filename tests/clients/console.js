// Tests the management console in a real browser: an operator previews and confirms each action, which takes
// effect once and is audited, and a viewer can do none of them.
// If SHOTS names a directory, the console's pages are saved there in both themes.
"use strict";
const { readFileSync } = require("node:fs");
const mysql = require("mysql2/promise");
const puppeteer = require("puppeteer-core");

// ADMIN is the admin port of a proxy with logins. API is that of another proxy, where the effects are checked.
const { ADMIN, API, PORT, PASSWORD, BACKUPS, CHROMIUM, SHOTS } = process.env;
// Turns a hang into a failure; it does not measure speed.
const DEADLINE_MS = 120000;
const at = `http://127.0.0.1:${ADMIN}`;
const axe = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const CONFIRM = "form[action='/actions/confirm'] button";
const PREVIEW = "form[action='/actions/preview'] button";
const STALE = "has changed since the preview";
const RULE = { kind: "reshard", operation: "rule", table: "shop.orders", clause: "HASH (id)" };
const ROWS = 200;

const assert = (holds, what) => {
  if (!holds) throw new Error(what);
};
const has = (text, part) => assert(text.includes(part), `"${part}" is not in:\n${text}`);
async function eventually(what, holds) {
  const until = Date.now() + DEADLINE_MS;
  while (!(await holds())) {
    assert(Date.now() < until, `timed out waiting until ${what}`);
    await new Promise((done) => setTimeout(done, 100));
  }
}
const connect = () => mysql.createConnection({ host: "127.0.0.1", port: PORT, user: "root" });
async function api(path) {
  const response = await fetch(`http://127.0.0.1:${API}/v1/${path}`, { headers: { "X-Shardwright-User": "test" } });
  assert(response.ok, `${path}: ${response.status}`);
  return response.json();
}
const textOf = (page) => page.$eval("main", (m) => m.innerText);
const click = (page, selector) => Promise.all([page.waitForNavigation(), page.click(selector)]);

// A live section is replaced every second, which also moves what is below it. These click without coordinates.
const toggle = (page, selector) => page.$eval(selector, (control) => control.click());
async function click_live(page, selector) {
  // The section is not updated while the pointer is on one of its controls.
  await page.mouse.move(0, 0);
  await page.waitForSelector(selector);
  await Promise.all([page.waitForNavigation(), page.evaluate((s) => document.querySelector(s).click(), selector)]);
}

async function log_in(browser, name) {
  const page = await (await browser.createBrowserContext()).newPage();
  page.setDefaultTimeout(DEADLINE_MS);
  page.on("dialog", (d) => d.accept());
  await page.setViewport({ width: 1280, height: 720 });
  await page.goto(`${at}/login`);
  await page.type("input[name=name]", name);
  await page.type("input[name=password]", PASSWORD);
  await click(page, "form:has(input[name=password]) button");
  return page;
}

// Submits a form without a button, as the page's user. Returns the status, the HTML and the id of a preview.
async function post(page, path, fields) {
  const send = async (path, fields) => {
    const secret = document.querySelector("input[name=secret]").value;
    const response = await fetch(path, { method: "POST", body: new URLSearchParams({ secret, ...fields }) });
    return { status: response.status, html: await response.text() };
  };
  const response = await page.evaluate(send, path, fields);
  return { ...response, preview: response.html.match(/name="preview" value="(\w+)"/)?.[1] };
}

// Checks the accessibility of the current page, and saves its screenshots.
async function look(page, name) {
  const { violations } = await page.evaluate(`${axe}; axe.run({ resultTypes: ["violations"] })`);
  assert(violations.length === 0, `${name}: ${violations.map((v) => `${v.id}: ${v.nodes[0].html}`).join("\n")}`);
  for (const theme of SHOTS ? ["dark", "light"] : []) {
    await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: theme }]);
    await page.screenshot({ path: `${SHOTS}/${name}-${theme}.png`, fullPage: true });
  }
}

// Confirms the preview on the page, again if a background job has made it stale. Returns the id that was executed.
async function confirm(page, expected) {
  let preview;
  await eventually("a preview is executed", async () => {
    assert(await page.$(CONFIRM), `this is no preview:\n${await textOf(page)}`);
    preview = await page.$eval("input[name=preview]", (i) => i.value);
    await click(page, CONFIRM);
    return !(await textOf(page)).includes(STALE);
  });
  has(await textOf(page), expected);
  return preview;
}

// Asserts how many rows of the Audit page attribute `what` to an administrator.
async function audited(page, what, count = 1, name = "olga") {
  await page.goto(`${at}/audit`);
  const rows = await page.$$eval("main tbody tr", (all) => all.map((r) => r.textContent));
  const found = rows.filter((r) => r.includes(`administrator ${name}`) && r.includes(what));
  assert(found.length === count, `${found.length} audit records of "${what}" by ${name}:\n${rows.join("\n")}`);
}

const until_backups = (count) =>
  eventually(`there are ${count} backups`, async () => {
    const jobs = (await api("jobs")).filter((j) => j.job_type === "backup");
    assert(jobs.length <= count && jobs.every((j) => j.state !== "failed"), JSON.stringify(jobs));
    return jobs.every((j) => j.state === "completed") && (await api("backups")).backups.length === count;
  });

// Only an admin chooses a location; an operator then backs up to it.
async function back_up(browser, page) {
  const admin = await log_in(browser, "ann");
  await admin.goto(`${at}/backups`);
  await admin.type("input[name=location]", BACKUPS);
  await click(admin, PREVIEW);
  await confirm(admin, "Started a backup");
  await admin.browserContext().close();
  await until_backups(1);

  await page.goto(`${at}/backups`);
  assert(!(await page.$("input[name=location]")), "an operator is offered a location");
  const elsewhere = await post(page, "/actions/preview", { kind: "backup", location: `${BACKUPS}2` });
  assert(elsewhere.status === 403, `a backup to another location: ${elsewhere.status}`);
  await click(page, PREVIEW);
  has(await textOf(page), BACKUPS);
  const preview = await confirm(page, "Started a backup");
  await until_backups(2);
  has((await post(page, "/actions/confirm", { preview })).html, "Started a backup");
  await audited(page, "back up the cluster");
  await page.goto(`${at}/backups`);
  await look(page, "backups");
}

async function plan(page, auto = false) {
  await page.goto(`${at}/jobs`);
  await toggle(page, "#plan-rule summary");
  await page.type("#plan-rule input[name=pause_ms_max]", "5000");
  await page.type("#plan-rule input[name=table]", RULE.table);
  await page.type("#plan-rule input[name=clause]", RULE.clause);
  if (auto) await toggle(page, "#plan-rule input[name=auto]");
  await click_live(page, "#plan-rule button");
  has(await textOf(page), "to be copied to");
  assert((await api("reshards")).length === 0, "the plan has started a job");
}

async function start(page) {
  await confirm(page, "Started resharding");
  return (await api("reshards"))[0].job;
}

async function request(page, job, operation) {
  await page.goto(`${at}/jobs`);
  await click_live(page, `form:has(input[name=job][value='${job}']) button[value=${operation}]`);
}

const until_job = (what, holds) => eventually(`the job ${what}`, async () => holds((await api("reshards"))[0]));

async function check_table(c, is_sharded) {
  const table = await api("tables/shop/orders");
  assert(table.shards.length === (is_sharded ? 2 : 1), `wrong placement: ${JSON.stringify(table)}`);
  const [[{ n }]] = await c.query("SELECT COUNT(*) AS n FROM shop.orders");
  assert(Number(n) === ROWS, `the table has ${n} rows`);
}

async function pause_resume_and_cancel(page, c) {
  await plan(page);
  await look(page, "preview");
  const other = await post(page, "/actions/preview", RULE);
  const job = await start(page);
  for (const [operation, done, paused] of [["pause", "Paused", true], ["resume", "Resumed", false]]) {
    await request(page, job, operation);
    await confirm(page, `${done} resharding job ${job}`);
    await until_job(`has paused = ${paused}`, (j) => j.limits.paused === paused);
  }
  await request(page, job, "cancel");
  await confirm(page, "Requested the cancellation");
  await until_job("has ended", (j) => !j);
  // The action of the earlier preview would be valid again, but the preview is stale.
  const again = await post(page, "/actions/confirm", { preview: other.preview });
  has(again.html, STALE);
  await check_table(c, false);
  await audited(page, "shop.orders: SHARD BY");
  await audited(page, `job ${job} was cancelled`);
}

async function cut_over_and_roll_back(browser, page, c) {
  await plan(page);
  const job = await start(page);
  await until_job("is ready", (j) => j.stage === "ready for cutover");
  await refuse_viewer(browser, page, job);
  await page.goto(`${at}/jobs`);
  await toggle(page, "#plan-rule summary");
  await look(page, "jobs");

  await request(page, job, "cutover");
  has(await textOf(page), "every row is copied and verified");
  await c.query("CREATE DATABASE meanwhile");
  await click(page, CONFIRM);
  has(await textOf(page), STALE);
  assert((await api("reshards"))[0].goal === "ready", "a stale preview was executed");
  await confirm(page, "Requested the cutover");
  await until_job("has cut over", (j) => j.phase === "cut_over");
  await check_table(c, true);

  await request(page, job, "rollback");
  await confirm(page, "Requested the rollback");
  await until_job("has ended", (j) => !j);
  await check_table(c, false);
  await audited(page, `job ${job} was told to cut over`);
  await audited(page, `job ${job} was told to roll back`);
}

async function finish(page, c) {
  await plan(page, true);
  const job = await start(page);
  await request(page, job, "finish");
  await confirm(page, "Requested the cleanup");
  await until_job("has ended", (j) => !j);
  await check_table(c, true);
  await audited(page, `job ${job} was told to finish`);
}

// Runs while there is a job, a replica and a backup location, so that an operator would see every control.
async function refuse_viewer(browser, operator, job) {
  const cutover = { kind: "job", operation: "cutover", job };
  const { preview } = await post(operator, "/actions/preview", cutover);
  const page = await log_in(browser, "vic");
  for (const path of ["/topology", "/backups", "/inspection", "/jobs"]) {
    await page.goto(at + path);
    assert(!(await page.$("main form[action^='/actions'], main button[form]")), `a viewer has controls on ${path}`);
  }
  const update = await page.evaluate(
    () => new Promise((done) => (new EventSource("/live/jobs").onmessage = (event) => done(event.data))),
  );
  assert(update.includes(`Job ${job}`) && !update.includes("<button"), `the update for a viewer: ${update}`);
  const forms = [RULE, cutover, { kind: "switchover", instance: "s1-2" }, { kind: "backup" }, { kind: "inspect" }];
  const posts = forms.map((fields) => ["/actions/preview", fields]);
  posts.push(["/actions/confirm", { preview }], ["/running/kill", { id: 1, scope: "query" }]);
  for (const [path, fields] of posts) {
    const { status, html } = await post(page, path, fields);
    assert(status === 403 && html.includes("role operator"), `${path} ${JSON.stringify(fields)}: ${status} ${html}`);
  }
  await page.browserContext().close();
}

async function kill(page) {
  const c = await connect();
  let hasEnded = false;
  // A server may report an interrupted SLEEP as a success.
  c.query("DO SLEEP(3600)").catch(() => {}).then(() => (hasEnded = true));
  await page.goto(`${at}/running`);
  await click_live(page, `form:has(input[name=id][value='${c.threadId}']) button[value=query]`);
  await audited(page, `killed the query of session ${c.threadId}`);
  await eventually("the statement is killed", () => hasEnded);
  await c.end();
}

async function inspect(page) {
  await page.goto(`${at}/inspection`);
  await click(page, PREVIEW);
  await confirm(page, "Run by administrator olga");
  has(await textOf(page), "shard s1");
  await eventually("the other proxy shows the same inspection", async () => {
    const other = await (await fetch(`http://127.0.0.1:${API}/inspection`)).text();
    await page.goto(`${at}/inspection`);
    return other.includes((await textOf(page)).match(/Run .*at [^(]+/)[0]);
  });
  await look(page, "inspection");
  await audited(page, "ran an inspection");
}

async function switch_over(page) {
  await eventually("the picture shows healthy semi-sync replication", async () => {
    await page.goto(`${at}/topology`);
    return (await page.$$(".topology .arrow.solid.good")).length === 2;
  });
  const picture = await page.$eval(".topology", (svg) => svg.textContent);
  for (const part of ["Zone east", "Zone west", "proxy2", "leader", "semi-sync · lag"]) has(picture, part);
  await look(page, "topology");
  await click(page, "button[name=instance][value=s1-2]");
  has(await textOf(page), "s1-1 at 127.0.0.1");
  // Two simultaneous confirmations, as from a double click, and then a click.
  const preview = await page.$eval("input[name=preview]", (i) => i.value);
  await Promise.all([1, 2].map(() => post(page, "/actions/confirm", { preview })));
  await confirm(page, "The primary of shard s1 is now s1-2");
  await eventually("s1-2 is the primary", async () => (await api("shards"))[0].primary === "s1-2");
  await audited(page, "started a switchover of shard s1");
}

async function main() {
  const c = await connect();
  await c.query("CREATE DATABASE shop");
  await c.query("CREATE TABLE shop.orders (id INT PRIMARY KEY, total INT) SHARD BY SINGLE ON s1");
  await c.query(`INSERT INTO shop.orders VALUES ${Array.from({ length: ROWS }, (_, n) => `(${n}, 1)`).join(", ")}`);
  const args = ["--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"];
  const browser = await puppeteer.launch({ executablePath: CHROMIUM, args, timeout: DEADLINE_MS });
  try {
    const page = await log_in(browser, "olga");
    await back_up(browser, page);
    await pause_resume_and_cancel(page, c);
    await cut_over_and_roll_back(browser, page, c);
    await finish(page, c);
    await kill(page);
    await inspect(page);
    await switch_over(page);
  } finally {
    await browser.close();
    c.destroy();
  }
  console.log("all fine");
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
