// Journeys through the console in Debian's Chromium: node browser.mjs JOURNEY JSON
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.QUORUMFENCE_TEST_WEB}/`);
const { chromium } = require("playwright-core");
const axe = require("axe-core").source;

const given = JSON.parse(process.argv[3]);
const shots = process.env.QUORUMFENCE_TEST_SCREENSHOTS;
const GROUPS = {
  Overview: ["Overview"],
  Fleet: ["Hosts", "Guests", "Segments", "Locations", "Rules"],
  Protection: ["Findings", "Readiness", "What if"],
  Cluster: ["Controllers", "Settings"],
  History: ["Incidents", "Downtime", "Events", "Notifications", "Audit trail"],
};
const PAGES = Object.values(GROUPS).flat();

const browser = await chromium.launch({
  executablePath: "/usr/bin/chromium",
  args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"],
});
const faults = [];

async function logIn(link, options = {}) {
  const page = await browser.newPage({ viewport: { width: 1360, height: 860 }, ...options });
  page.setDefaultTimeout(60_000);
  page.on("dialog", (dialog) => faults.push(`a script ran: ${dialog.message()}`));
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("console", (line) => line.text().includes("Content Security Policy") && faults.push(line.text()));
  await page.goto(link);
  await press(page, "Log in");
  await sees(page, "Needs a person");
  return page;
}

const sees = (page, text) => page.getByText(text).first().waitFor();
const press = (page, name) => page.getByRole("button", { name, exact: typeof name === "string" }).first().click();
const click = (page, name) => page.getByRole("link", { name, exact: typeof name === "string" }).first().click();
const type = (page, label, text) => page.getByLabel(label, { exact: true }).fill(text);

// Follows a link, or the menu to one of its pages.
async function follow(page, name) {
  const group = Object.keys(GROUPS).find((group) => group !== name && GROUPS[group].includes(name));
  if (group) await click(page, group);
  await click(page, name);
}

// Checks that the page's tables fit, and checks it with axe in both colour schemes.
async function inspect(page, name, schemes = ["light", "dark"]) {
  await page.waitForLoadState();
  const isClipped = (table) => table.scrollWidth > table.clientWidth;
  for (const table of await page.locator(".scroll").elementHandles()) {
    if (await table.evaluate(isClipped)) faults.push(`${name}: a table is wider than the window`);
  }
  await page.evaluate(axe);
  for (const colorScheme of schemes) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"] }));
    const serious = violations.filter((found) => ["serious", "critical"].includes(found.impact));
    faults.push(...serious.map((found) => `${name}, ${colorScheme}: ${found.id}: ${found.nodes[0].html}`));
    if (shots) await page.screenshot({ path: `${shots}/${name}-${colorScheme}.png`.replaceAll(" ", "-").toLowerCase(), fullPage: true });
  }
  await page.emulateMedia({ colorScheme: "light" });
}

async function inspectAll(page, state, schemes) {
  for (const name of PAGES) {
    await follow(page, name);
    await page.getByRole("heading", { level: 1, name }).waitFor();
    if (name === "Readiness") await sees(page, "Examined at");
    await inspect(page, `${state}-${name}`, schemes);
  }
}

async function enrol(page) {
  await follow(page, /host2: not enrolled$/);
  await follow(page, "Enrol");
  await page.getByLabel("Segment").selectOption("rack");
  await press(page, "Enrol host2");
  await follow(page, "Add device");
  await type(page, "Address", given.bmc);
  await type(page, "User", "admin");
  await type(page, "Password", "not-the-one");
  await press(page, /^Add a fencing device/);
  await sees(page, "Nothing was saved");
  assert.equal(await page.getByLabel("Address").inputValue(), given.bmc);
  assert.ok(!(await page.content()).includes("not-the-one"));
  assert.equal(await page.getByLabel("Password", { exact: true }).getAttribute("aria-invalid"), "true");
  await inspect(page, "form-error");
  await type(page, "Password", "s3cret");
  await press(page, /^Add a fencing device/);
  await sees(page, "Host host2: level 1 is");
  await press(page, "Test");
  await sees(page, "power is on");
  await inspect(page, "fence-test");
}

// Logs in at the provider under a name. Returns the page, and the address by which it came back.
async function signOn(name) {
  const page = await browser.newPage({ viewport: { width: 1360, height: 860 } });
  page.setDefaultTimeout(60_000);
  await page.goto(given.console);
  if (name === "ada") await inspect(page, "login");
  await follow(page, "Log in with single sign-on");
  await page.getByPlaceholder("Enter any login").fill(name);
  await page.getByPlaceholder("and password").fill("any");
  await press(page, "Sign-in");
  const cookies = await page.context().cookies();
  const [back] = await Promise.all([page.waitForRequest(/\/sso\/callback/), press(page, "Continue")]);
  return { page, cookies, callback: back.url() };
}

const journeys = {
  async signOn() {
    const { page, cookies, callback } = await signOn("ada");
    await sees(page, "operator sso:ada@example.org");
    await follow(page, "Segments");
    await follow(page, "Create segment");
    await type(page, "Name", "rack");
    await press(page, "Create segment");
    await page.getByRole("status").getByText("rack created").waitFor();
    await follow(page, "Audit trail");
    await page.getByRole("row", { name: /segment rack was created operator sso:ada@example.org/ }).waitFor();
    assert.equal(await page.getByRole("status").count(), 0);

    const thief = await browser.newPage();
    await thief.goto(callback);
    await sees(thief, "this browser has not begun that login");
    await thief.context().addCookies(cookies);
    await thief.goto(callback);
    await sees(thief, "invalid_grant");

    const reader = (await signOn("bob")).page;
    await sees(reader, "sso:bob@example.org");
    assert.equal((await reader.goto(`${given.console}/cluster/arm`)).status(), 403);
    for (const [name, cause] of given.refusals) await sees((await signOn(name)).page, cause);

    execFileSync(given.program, ["cert", "revoke", "sso:ada@example.org.operator", "--yes", "--context", given.context]);
    await sees(page, "your login has ended");
    await follow(page, "Log in with single sign-on");
    // The replay of its code has made the provider withdraw the consent.
    await press(page, "Continue");
    // It returns to the page that was open.
    await sees(page, "What people and API tokens did");
  },

  async update() {
    const page = await logIn(given.link);
    await inspect(page, "first");
    await follow(page, "Events");
    await type(page, "Host", "half-typed");
    execFileSync(given.program, ["segment", "create", "rack", "--context", given.context]);
    await sees(page, "segment rack was created");
    assert.equal(await page.getByLabel("Host").inputValue(), "half-typed");
    // A proxy's own page, whatever its status, leaves the last one in place.
    for (const status of [403, 401, 200]) {
      await page.route("**/events?*", (route) => route.fulfill({ status, contentType: "text/html", body: "<h1>Refused</h1>" }));
      await sees(page, "is not being updated");
      assert.ok(await page.getByText("segment rack was created").isVisible());
      await page.unrouteAll();
      await page.getByText("is not being updated").waitFor({ state: "hidden" });
    }
    await page.context().setOffline(true);
    await sees(page, "is not being updated");
  },

  async empty() {
    await inspectAll(await logIn(given.link), "empty", ["light"]);
  },

  async incident() {
    const page = await logIn(given.link);
    await enrol(page);
    await follow(page, "Overview");
    await follow(page, "Arm");
    await type(page, "Overrule the doctor", "the test driver has no start guard");
    await type(page, "Reason", "go live");
    await type(page, "Type lab to confirm", "lab");
    await inspect(page, "form-arm");
    await press(page, "Arm the cluster");
    await sees(page, "The cluster may fence");
    await follow(page, /host2$/);
    await sees(page, "If it died now, it would be fenced.");
    await inspect(page, "healthy-host");
    await follow(page, given.guest);
    await sees(page, "can take it");
    await inspect(page, "healthy-instance");
    await follow(page, "Edit");
    await type(page, "Priority", "900");
    await press(page, "Save");
    await sees(page, "Requested priority 900");
    await page.getByText("900", { exact: true }).waitFor();
    await follow(page, "Locations");
    await follow(page, "Create location");
    await type(page, "Name", "dc");
    await press(page, "Create location");
    await follow(page, "Segments");
    await follow(page, "Edit");
    await page.getByLabel("Location", { exact: true }).selectOption("dc");
    await inspect(page, "form-segment", ["light"]);
    await press(page, "Save");
    await sees(page, "on (inherited)");
    await follow(page, "Settings");
    await follow(page, "Add mail");
    await inspect(page, "form-target", ["light"]);
    await follow(page, "What if");
    await type(page, "Hosts that die at once", "host2");
    await press(page, "Show");
    await sees(page, "1 of its 1 guest(s) would run elsewhere");
    await inspect(page, "healthy-answer");

    await follow(page, "Overview");
    process.kill(given.agent, "SIGKILL");
    fs.writeFileSync(given.powerFile, "");
    await follow(page, /^Incident \d+$/);
    await sees(page, `${given.guest} runs on host`);
    await sees(page, "Last heartbeat to quorum");
    await inspect(page, "incident");
    const [download] = await Promise.all([page.waitForEvent("download"), follow(page, "Export as Markdown")]);
    const report = fs.readFileSync(await download.path(), "utf8");
    assert.ok(report.includes("| Power-off and proof |") && report.includes("&lt;script&gt;") && !report.includes("<"), report);
    await follow(page, "Host host2");
    await sees(page, "It is fenced");
    await inspect(page, "incident-host");
    await inspectAll(page, "incident");
    await sees(page, "armed: go live");

    const reader = await logIn(given.readersLink, { javaScriptEnabled: false });
    await follow(reader, /^Incident \d+$/);
    await sees(reader, `${given.guest} runs on host`);
    for (const path of ["/", "/hosts/host1", "/hosts/host2", "/segments", "/controllers", "/settings"]) {
      await reader.goto(new URL(path, given.readersLink).href);
      assert.deepEqual(await reader.locator("main button, main a.danger").allTextContents(), [], path);
    }
    assert.equal((await reader.goto(new URL("/hosts/host1/fence", given.readersLink).href)).status(), 403);
  },

  async phone() {
    const page = await logIn(given.link, { viewport: { width: 390, height: 844 } });
    const fits = async () => assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= 390));
    process.kill(given.agent, "SIGKILL");
    await follow(page, /host2 has been silent.*\.$/);
    await page.getByRole("heading", { level: 1, name: /^Incident/ }).waitFor();
    await sees(page, "Confirm host2 dead");
    assert.match(await page.title(), /^\(1 DOWN\)/);
    await fits();
    await inspect(page, "phone-incident");
    await follow(page, "Confirm host2 dead");
    await type(page, "Reason", "checked");
    await type(page, "Type host2 to confirm", "host2");
    await fits();
    await inspect(page, "phone-form", ["light"]);
    await press(page, "Confirm host2 dead");
    await follow(page, "Overview");
    await sees(page, "The only guest runs");
    assert.doesNotMatch(await page.title(), /DOWN/);
    await fits();
  },

  async demo() {
    const page = await logIn(given.link);
    const recovered = (count) => page.getByText("recovered", { exact: true }).nth(count - 1).waitFor();
    await press(page, /^Kill vm/);
    await sees(page, /is settled: .* runs again/);
    await press(page, /^Isolate/);
    await recovered(3);
    await press(page, "Kill the leader");
    await sees(page, "does not answer the leader");
    await press(page, /^Cut the power/);
    await recovered(4);
    await inspect(page, "demo-overview");
    await follow(page, /^Incident \d+$/);
    await sees(page, /^vm\d+ runs on host\d$/);
    await inspect(page, "demo-incident");
    await follow(page, "Overview");
    await press(page, "Kill the leader");
    await sees(page, "reaches no quorum");
    await inspect(page, "demo-stale");
    await press(page, "Repair everything");
    await sees(page, "8 of 8");
    await sees(page, "Nothing needs a person now");
    await inspectAll(page, "healthy", ["light"]);
  },
};

try {
  await journeys[process.argv[2]]();
  assert.deepEqual(faults, []);
  console.log("The journey is complete.");
} catch (error) {
  for (const page of browser.contexts().flatMap((context) => context.pages())) {
    console.log(`${page.url()}\n${await page.locator("main").innerText({ timeout: 1000 }).catch(() => "")}`);
  }
  throw error;
} finally {
  await browser.close();
}
