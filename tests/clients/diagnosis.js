// Checks in a real browser that the dashboard names the planted cause of each slow query and no other, lists
// the deadlocks, and that the blocking tree's button ends a lock wait.
// If SHOTS names a directory, screenshots are saved there in both themes.
"use strict";
const mysql = require("mysql2/promise");
const puppeteer = require("puppeteer-core");

// PLANTED is a JSON list of [part of the statement, cause, part of the explanation].
const { ADMIN, PORT, CHROMIUM, PLANTED, SHOTS } = process.env;
// Turns a hang into a failure; it does not measure speed.
const DEADLINE_MS = 120000;
const at = `http://127.0.0.1:${ADMIN}`;

const assert = (holds, what) => {
  if (!holds) throw new Error(what);
};
const texts = (page, selector) => page.$$eval(selector, (all) => all.map((e) => e.textContent));

async function shoot(page, name) {
  assert(!(await page.content()).includes("confidential"), `${name} shows a literal`);
  for (const value of SHOTS ? ["dark", "light"] : []) {
    await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value }]);
    await page.screenshot({ path: `${SHOTS}/${name}-${value}.png`, fullPage: true });
  }
}

async function names_cause(page, [part, cause, explanation]) {
  await page.goto(`${at}/statements?text=${part}`);
  const badges = await texts(page, "td.sql .cause");
  assert(badges.join() === (cause === "unknown" ? "" : cause), `${part} is listed with: ${badges}`);
  await Promise.all([page.waitForNavigation(), page.click("td.sql a")]);
  const named = await texts(page, "[data-cause]");
  assert(named.join() === cause, `${part} is diagnosed as: ${named}`);
  const [text] = await texts(page, ".diagnosis");
  assert(text.includes(explanation), `${part}: "${explanation}" is not in ${text}`);
  await shoot(page, part);
}

async function kills_blocker(page) {
  const connect = () => mysql.createConnection({ host: "127.0.0.1", port: PORT, user: "root", database: "causes" });
  const [holder, waiter] = await Promise.all([connect(), connect()]);
  holder.on("error", () => {});
  await holder.query("BEGIN");
  await holder.query("UPDATE pair SET note = 'confidential' WHERE id = 1");
  await page.goto(`${at}/locks`);
  const waiting = waiter.query("UPDATE pair SET note = '' WHERE id = 1");
  await page.waitForSelector("#blocking .tree.blocked");
  const tree = await texts(page, "#blocking .tree");
  assert(tree.join() === `session ${holder.threadId},session ${waiter.threadId}`, `the tree is: ${tree}`);
  const deadlocks = (await texts(page, "#deadlocks summary b")).sort();
  assert(deadlocks[0] === "cross-shard deadlock" && deadlocks.at(-1) === "deadlock", `deadlocks: ${deadlocks}`);
  const steps = (await texts(page, "#deadlocks li")).join();
  for (const part of ["WHERE id = ? on s2", "Waited for a lock on s1", "Held PRIMARY", "Waited for PRIMARY"]) {
    assert(steps.includes(part), `${part} is not in: ${steps}`);
  }
  await shoot(page, "locks");
  // The section is replaced every moment, so the click needs no coordinates.
  await Promise.all([page.waitForNavigation(), page.evaluate(() => document.querySelector("#blocking button").click())]);
  await waiting;
  await waiter.end();
  holder.destroy();
}

async function main() {
  const args = ["--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"];
  const browser = await puppeteer.launch({ executablePath: CHROMIUM, args, timeout: DEADLINE_MS });
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(DEADLINE_MS);
    page.on("dialog", (d) => d.accept());
    await page.setViewport({ width: 1280, height: 720 });
    for (const planted of JSON.parse(PLANTED)) await names_cause(page, planted);
    await kills_blocker(page);
    await page.goto(`${at}/slow`);
    await shoot(page, "slow");
  } finally {
    await browser.close();
  }
  console.log("all fine");
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
