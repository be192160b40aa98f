// The dashboard as a person uses it, in a real browser with real statements behind it: every page in both
// themes and on a phone, its accessibility, a slow statement found and held back, a running one ended.
// With SHOTS a folder, each page is kept there as a picture.
"use strict";
const { readFileSync } = require("node:fs");
const mysql = require("mysql2/promise");
const puppeteer = require("puppeteer-core");

const { ADMIN, PORT, CHROMIUM, SHOTS, SHARDWRIGHT_SOAK } = process.env;
// Turns a hang into a failure; no measure of speed.
const DEADLINE_MS = 120000;
const VIEWS = [["light", 1280], ["dark", 1280], ["light", 390]];
const at = `http://127.0.0.1:${ADMIN}`;
const axe = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const PAGES = ["/", "/statements", "/running", "/rules", "/alerts", "/topology", "/partitions", "/jobs", "/transactions", "/settings", "/audit"];
const SLOW = "SELECT COUNT(*) FROM orders o WHERE o.note NOT LIKE '%<img src=x onerror=alert(1)>%' AND SLEEP(0.05) = 0";

const assert = (holds, what) => {
  if (!holds) throw new Error(what);
};
const pause = (ms) => new Promise((done) => setTimeout(done, ms));
async function eventually(what, holds) {
  const until = Date.now() + DEADLINE_MS;
  while (!(await holds())) {
    assert(Date.now() < until, `timed out waiting until ${what}`);
    await pause(100);
  }
}
async function open(browser) {
  const page = await browser.newPage();
  page.setDefaultTimeout(DEADLINE_MS);
  return page;
}
const connect = () => mysql.createConnection({ host: "127.0.0.1", port: PORT, user: "root" });

async function tables(c) {
  await c.query("CREATE DATABASE IF NOT EXISTS pages");
  await c.query("USE pages");
  await c.query("CREATE TABLE orders (id INT PRIMARY KEY, user_id INT, note VARCHAR(50)) SHARD BY HASH (id)");
  await c.query("CREATE TABLE city (id INT PRIMARY KEY, name VARCHAR(50)) SHARD BY REFERENCE");
  const rows = Array.from({ length: 10 }, (_, n) => `(${n}, ${n % 3}, 'x')`);
  await c.query(`INSERT INTO orders VALUES ${rows.join(", ")}`);
}

// Statements of several kinds for as long as the test runs.
function traffic() {
  let goes = true;
  const one = async (n) => {
    const c = await connect();
    await c.query("USE pages");
    for (let i = n; goes; i++) {
      await c.query(`SELECT note FROM orders WHERE id = ${i % 10}`);
      if (i % 20 === 0) await c.query("SELECT user_id, COUNT(*) FROM orders GROUP BY user_id ORDER BY 2 DESC");
      if (i % 30 === 0) await c.query("SELECT nothing FROM orders").catch(() => {});
      await pause(20);
    }
    await c.end();
  };
  const all = [1, 2, 3].map(one);
  return () => {
    goes = false;
    return Promise.all(all);
  };
}

async function look(browser, path, theme, width) {
  const page = await open(browser);
  const troubles = [];
  page.on("console", (m) => ["error", "warn"].includes(m.type()) && troubles.push(m.text()));
  page.on("pageerror", (e) => troubles.push(String(e)));
  page.on("dialog", (d) => troubles.push(`dialog: ${d.message()}`) && d.dismiss());
  await page.setViewport({ width, height: 900 });
  await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: theme }]);
  const answer = await page.goto(at + path, { waitUntil: "load" });
  assert(answer.ok(), `${path}: ${answer.status()}`);
  const wide = await page.evaluate(() => document.documentElement.scrollWidth - window.innerWidth);
  assert(wide <= 0, `${path} is ${wide} px too wide at ${width}`);
  const { violations } = await page.evaluate(`${axe}; axe.run({ resultTypes: ["violations"] })`);
  const shown = violations.map((v) => `${v.id}: ${v.help}: ${v.nodes.map((n) => n.html).slice(0, 3).join(" ")}`);
  assert(shown.length === 0, `${path} (${theme}, ${width}): ${shown.join("\n")}`);
  if (SHOTS) {
    const name = `${path.replaceAll("/", "_").slice(0, 20)}-${theme}-${width}.png`;
    await page.screenshot({ path: `${SHOTS}/${name}`, fullPage: true });
  }
  assert(troubles.length === 0, `${path}: ${troubles.join("\n")}`);
  await page.close();
}

// A slow statement is listed, and its own page says what to do about it.
async function find_and_hold_back(browser, c) {
  await c.query(SLOW);
  const page = await open(browser);
  const link = "td.sql a";
  await eventually("the slow statement is listed", async () => {
    await page.goto(`${at}/statements?order=slowest&text=SLEEP`);
    return page.$(link);
  });
  await Promise.all([page.waitForNavigation(), page.click(link)]);
  const text = await page.$eval("main", (m) => m.innerText);
  assert(text.includes("pages.orders by id"), `no hint about the key: ${text}`);
  assert(!text.includes("onerror"), "a value is shown");
  await page.type("input[name=reason]", "held back by the test");
  await Promise.all([page.waitForNavigation(), page.click("form[action='/rules'] button")]);
  const refused = await c.query(SLOW).then(() => null, (e) => e);
  assert(refused && refused.errno === 1227 && refused.message.includes("held back"), `not refused: ${refused}`);
  await look(browser, "/rules", "light", 1280);
  await page.goto(`${at}/rules`);
  await Promise.all([page.waitForNavigation(), page.click("form[action='/rules/drop'] button")]);
  await c.query(SLOW);
  await page.goto(`${at}/statements?order=slowest&text=SLEEP`);
  const path = await page.$eval(link, (a) => a.getAttribute("href"));
  await page.close();
  return path;
}

// A running statement appears by itself and ends with a button.
async function end_one(browser, c) {
  const page = await open(browser);
  page.on("dialog", (d) => d.accept());
  await page.goto(`${at}/running`);
  let hasEnded = false;
  // A server reports an interrupted SLEEP as a success.
  c.query("DO SLEEP(3600)").then(() => (hasEnded = true));
  const row = await page.waitForSelector("xpath///tr[contains(., 'DO SLEEP')]//button[@value='query']");
  await Promise.all([page.waitForNavigation(), row.evaluate((b) => b.click())]);
  await eventually("the statement is killed", () => hasEnded);
  await page.close();
}

async function is_live(browser) {
  const page = await open(browser);
  await page.goto(at);
  await page.waitForSelector(".chart");
  const chart = () => page.evaluate(() => document.querySelector(".chart").innerHTML);
  const first = await chart();
  await eventually("the overview changes by itself", async () => (await chart()) !== first);
  const [bytes, paint] = await page.evaluate(() => [
    performance.getEntriesByType("navigation")[0].transferSize,
    performance.getEntriesByName("first-contentful-paint")[0].startTime,
  ]);
  assert(bytes < 500 * 1024, `the overview has ${bytes} bytes`);
  console.log(`overview: ${Math.round(bytes / 1024)} KiB, first paint after ${Math.round(paint)} ms`);
  await page.close();
}

async function main() {
  const c = await connect();
  await tables(c);
  const stop = traffic();
  const args = ["--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"];
  const browser = await puppeteer.launch({ executablePath: CHROMIUM, args, timeout: DEADLINE_MS });
  try {
    await is_live(browser);
    const digest = await find_and_hold_back(browser, c);
    await end_one(browser, c);
    // `make test` opens each page in one view, `make soak` in all.
    for (const [n, path] of [...PAGES, digest].entries()) {
      const views = SHARDWRIGHT_SOAK || SHOTS ? VIEWS : [VIEWS[n % VIEWS.length]];
      for (const [theme, width] of views) await look(browser, path, theme, width);
    }
  } finally {
    await browser.close();
    await stop();
    await c.end();
  }
  console.log("all fine");
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
