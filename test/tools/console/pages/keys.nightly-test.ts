import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { runOnce } from "../../../../recipes/index.ts";
import { connect, op } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreStatus, openPage } from "./browser.ts";

const keysUrl = (url: string, query = ""): string => new URL(`keys${query}`, url).href;

test("navigates the key tree by mouse and keyboard, searches, and renders values as text", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const limits = JSON.stringify({ burst: 900, serial: 1 }).replace("1}", "12345678901234567890}");
  await client.kv.put("/config/checkout/limits", limits);
  await client.kv.put("/config/checkout/flags", "cart: true\n");
  await client.kv.put("/config/<img src=x onerror=alert(1)>\n", "<script>alert(1)</script>");
  await client.kv.put("/zone", "eu");

  await using browserPage = await openPage(keysUrl(server.url));
  const { page } = browserPage;
  await page.getByRole("treeitem", { name: "config/" }).waitFor();
  await page.getByRole("tree", { name: "Keys" }).focus();
  for (const key of ["Home", "ArrowDown", "ArrowRight"]) await page.keyboard.press(key);
  await page.getByRole("treeitem", { name: "checkout/" }).waitFor();
  for (const key of ["ArrowDown", "ArrowDown", "ArrowRight"]) await page.keyboard.press(key);
  await page.getByRole("treeitem", { name: "limits" }).click();
  await page.getByText("12345678901234567890").waitFor();
  await expectAccessible(page);

  await page.getByRole("treeitem", { name: "<img" }).click();
  await page.getByText("<script>alert(1)</script>").waitFor();

  await page.getByRole("searchbox").fill("/config/checkout/f");
  await page.getByRole("treeitem", { name: "flags" }).click();
  await page.getByText("cart: ").waitFor();
  await page.getByRole("button", { name: "contains" }).click();
  await page.getByRole("searchbox").fill("LIMIT");
  await page.getByText("1 key found").waitFor();
  await expectAccessible(page);

  await using narrow = await openPage(keysUrl(server.url, "?key=/config/checkout/limits"), {
    colorScheme: "dark",
    locale: "zh-CN",
    viewport: { width: 390, height: 800 },
  });
  await narrow.page.getByRole("button", { name: "编辑" }).waitFor();
  await expectAccessible(narrow.page);
  assert.equal(await narrow.page.evaluate("document.documentElement.scrollWidth"), 390);
});

test("resolves an edit conflict and restores an earlier version", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await client.kv.put("limits", '{"burst":900}');
  await using browserPage = await openPage(keysUrl(server.url, "?key=limits"));
  const { page, errors } = browserPage;
  await page.getByRole("button", { name: "Edit" }).click();
  await page.getByRole("textbox", { name: "New value" }).fill('{"burst":1000}');
  await client.kv.put("limits", '{"burst":900,"rate":5}');
  await page.getByRole("button", { name: "Review changes" }).click();
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("This key was modified while").waitFor();
  await page.getByText('"rate": 5').waitFor();
  await expectAccessible(page);
  ignoreStatus(errors, 409);

  await page.getByRole("button", { name: "Keep my draft" }).click();
  assert.equal(await page.getByRole("textbox", { name: "New value" }).inputValue(), '{"burst":1000}');
  await page.getByRole("button", { name: "Review changes" }).click();
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("Saved").waitFor();
  assert.equal((await client.kv.get("limits"))?.value, '{"burst":1000}');

  // The history reloads and clears its selection when the page sees the write, so wait for that first.
  await page.locator(".facts div", { hasText: "Version" }).getByText("3", { exact: true }).waitFor();
  await page.getByText("History").click();
  const first = page.getByRole("row").filter({ hasText: "created" });
  await first.getByText(/^127\.0\.0\.1:\d+$/).waitFor();
  await first.locator("time").waitFor();
  await first.getByRole("checkbox").check();
  await page.getByRole("row").filter({ hasText: "current" }).getByRole("checkbox").check();
  await page.getByText('+   "burst": 1000').waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
  await first.getByRole("button", { name: "Restore" }).click();
  await expectAccessible(page);
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await page.getByText("Restored").waitFor();
  assert.equal((await client.kv.get("limits"))?.value, '{"burst":900}');
});

test("does not delete a key that was modified while the confirmation dialog was open", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await client.kv.put("limits", "unused");
  await using browserPage = await openPage(keysUrl(server.url, "?key=limits"));
  const { page, errors } = browserPage;
  await page.getByRole("button", { name: "Delete" }).click();
  await client.kv.put("limits", "needed again");
  await page.getByText("needed again").waitFor();
  const answered = page.waitForResponse("**/keys/delete");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await answered;
  assert.equal((await client.kv.get("limits"))?.value, "needed again");
  await page.getByText("The key was modified after you opened").waitFor();
  ignoreStatus(errors, 409);
});

test("marks a value as stale while requests fail, and reloads it on recovery", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await client.kv.put("limits", "as it was");
  await using browserPage = await openPage(keysUrl(server.url, "?key=limits"));
  const { page, errors } = browserPage;
  await page.getByText("as it was").waitFor();
  let failing: string | undefined;
  await page.route("**/api/keys/*", (route) =>
    route.request().url().includes(`/${failing}?`)
      ? route.fulfill({ status: 503, json: { error: { code: "UNAVAILABLE", message: `no ${failing}` } } })
      : route.continue(),
  );
  failing = "revision";
  await page.getByText(/Showing data from .* ago: no revision/).waitFor();
  failing = "key";
  await client.kv.put("limits", "as it is");
  await page.getByText(/Showing data from .* ago: no key/).waitFor();
  failing = undefined;
  await page.getByText("as it is").waitFor();
  ignoreStatus(errors, 503);
});

test("keeps an unsaved edit when the session expires", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await client.kv.put("limits", "900");
  await client.auth.roles.add("root");
  await client.auth.users.add("root", "secret");
  await client.auth.users.grantRole("root", "root");
  await client.auth.enable();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(keysUrl(server.url, "?key=limits"));
  const { page, errors } = browserPage;
  const logIn = async (): Promise<void> => {
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Username").fill("root");
    await dialog.getByLabel("Password").fill("secret");
    await dialog.getByRole("button", { name: "Log in" }).click();
  };
  await logIn();
  await page.getByRole("button", { name: "Edit" }).click();
  const field = page.getByRole("textbox", { name: "New value" });
  await field.fill("typed for an hour");
  await page.context().clearCookies();
  await page.getByRole("dialog").waitFor();
  await logIn();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.equal(await field.inputValue(), "typed for an hour");
  await page.getByRole("button", { name: "Review changes" }).click();
  await page.getByLabel("Write it although it is not JSON").check();
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("Saved").waitFor();
  ignoreStatus(errors, 401);
});

test("creates a key and shows live events under a prefix", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await client.kv.put("/app/a", "1");
  await using browserPage = await openPage(keysUrl(server.url, "?prefix=/app/"));
  const { page, errors } = browserPage;
  // The export links move the button down when they appear.
  await page.getByRole("link", { name: "YAML" }).waitFor();
  await page.getByRole("button", { name: "Watch" }).click();
  await page.getByText("No events since").waitFor();
  await client.kv.put("/app/a", "<b>2</b>");
  await client.kv.put("/apart", "not here");
  await client.kv.delete("/app/a");
  const changes = page.getByRole("list").filter({ hasText: "deleted" });
  await changes.getByText("deleted").waitFor();
  assert.match(await changes.innerText(), /^deleted.*updated.*<b>2<\/b>/s);
  await expectAccessible(page);

  await page.getByRole("button", { name: "New key" }).click();
  const dialog = page.getByRole("dialog");
  const name = dialog.getByRole("textbox", { name: /^Key/ });
  assert.equal(await name.inputValue(), "/app/");
  await name.fill("/apart");
  await dialog.getByRole("textbox", { name: "Value" }).fill("3");
  await dialog.getByRole("button", { name: "Create" }).click();
  await dialog.getByText("The key already exists").waitFor();
  ignoreStatus(errors, 409);
  await name.fill("/app/new");
  await dialog.getByRole("button", { name: "Create" }).click();
  await page.getByRole("heading", { name: "/app/new" }).waitFor();
  assert.equal((await client.kv.get("/app/new"))?.value, "3");
  assert.equal((await client.kv.get("/apart"))?.value, "not here");
});

test("deletes a prefix after showing its key count", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const puts = Array.from({ length: 100 }, (_, index) => op.put(`/old/${index}`, "x"));
  await client
    .txn()
    .then(...puts, op.put("/older", "x"))
    .commit();
  await using browserPage = await openPage(keysUrl(server.url, "?prefix=/old/"));
  const { page } = browserPage;
  await page.getByRole("button", { name: "Delete prefix" }).click();
  await page.getByRole("heading", { name: "Delete 100 keys?" }).waitFor();
  await expectAccessible(page);
  await page.getByRole("dialog").getByRole("button", { name: "Delete prefix" }).click();
  await page.getByText("Deleted 100 keys.").waitFor();
  assert.deepEqual(
    (await client.kv.keys({ prefix: "" })).map(({ key }) => key),
    ["/older"],
  );
});

test("a read-only console shows no editing controls", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint, canWrite: false });
  await client.kv.put("/a/b", "1");
  await client.kv.put("/a/b", "2");
  await using browserPage = await openPage(keysUrl(server.url, "?key=/a/b"));
  const { page } = browserPage;
  // The value moves the history down, and a click is lost if its target moves between mousedown and mouseup.
  await page.getByRole("button", { name: "Copy value" }).waitFor();
  await page.getByText("History").click();
  await page.getByRole("row").filter({ hasText: "created" }).waitFor();
  for (const name of ["Edit", "Delete", "New key", "Restore"]) {
    assert.equal(await page.getByRole("button", { name }).count(), 0, name);
  }
});

test("exports keys to a file and imports them after a preview", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  for (const name of ["a", "b", "c"]) await client.kv.put(`/app/${name}`, `value of ${name}`);
  await using browserPage = await openPage(keysUrl(server.url));
  const { page } = browserPage;
  const downloading = page.waitForEvent("download");
  await page.getByRole("link", { name: "YAML" }).click();
  const file = await (await downloading).path();
  await client.kv.put("/app/a", "other");
  await client.kv.delete("/app/b");
  await page.getByRole("button", { name: "Import" }).click();
  const yaml = { name: "keys.yaml", mimeType: "application/yaml", buffer: await readFile(file) };
  await page.getByLabel("File").setInputFiles(yaml);
  await page.getByRole("button", { name: "Write 2 keys" }).waitFor();
  await expectAccessible(page);
  await page.getByRole("button", { name: "Write 2 keys" }).click();
  await page.getByText("Wrote 2 keys.").waitFor();
  assert.equal((await client.kv.get("/app/a"))?.value, "value of a");
  assert.equal((await client.kv.get("/app/b"))?.value, "value of b");
});

test("an import is refused for records and duplicates that are far apart in the file", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(keysUrl(server.url));
  const { page } = browserPage;
  // More than one chunk lies between the first and the last entry.
  const filler = Array.from({ length: 40 }, (_, index) => ({ key: `plain/${index}`, value: "v".repeat(100_000) }));
  const choose = async (first: object, last: object) => {
    const text = [first, ...filler, last, { end: 42 }].map((entry) => `${JSON.stringify(entry)}\n`).join("");
    await page.getByLabel("File").setInputFiles({ name: "a.jsonl", mimeType: "text/plain", buffer: Buffer.from(text) });
  };
  await page.getByRole("button", { name: "Import" }).click();
  await choose({ key: "twice", value: "1" }, { key: "twice", value: "2" });
  await page.getByText('The key "twice" appears twice').waitFor();

  await choose({ key: "prices/counts/index", value: "57 3" }, { key: "prices/readers/index", value: "57" });
  await page.getByText(/records of topic prices.*could skip messages/).waitFor();
  assert(await page.getByRole("button", { name: "Write 42 keys" }).isDisabled());
  await expectAccessible(page);
  await page.getByLabel("Skip the records of recipes").check();
  await page.getByRole("button", { name: "Write 40 keys" }).click();
  await page.getByText("Wrote 40 keys.").waitFor();
  assert.equal(await client.kv.count({ prefix: "prices/" }), 0);
});

test("a record of a recipe cannot be edited, and is deleted after a warning", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await runOnce(client, "migration", () => undefined);
  await using browserPage = await openPage(keysUrl(server.url, "?key=migration"));
  const { page } = browserPage;
  await page.getByText("This key is a record of one-time task migration").waitFor();
  assert.equal(await page.getByRole("button", { name: "Edit" }).count(), 0);
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByText("This deletes a part of the records").waitFor();
  await expectAccessible(page);
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await page.getByText("Key not found.").waitFor();
  // The page may read the deleted key again, and the browser logs each 404 until the page is closed.
  await page.close();
  ignoreStatus(browserPage.errors, 404);
});
