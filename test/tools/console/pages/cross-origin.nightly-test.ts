// Cross-site attacks from another page in the same browser.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { callApi } from "../api-client.ts";
import { startConsole } from "../console.ts";
import { openPage } from "./browser.ts";

/** Attacks that need no user interaction: fetches, a form post and framing. */
const attempts = `async ([target, body]) => {
  const outcomes = {};
  const attempt = async (name, act) => {
    try { outcomes[name] = String(await act()); } catch (error) { outcomes[name] = error.name; }
  };
  await attempt("read", async () => (await fetch(target + "api/session")).status);
  await attempt("read with our header", async () => (await fetch(target + "api/session", { headers: { "quorate-console": "page" } })).status);
  await attempt("blind post", async () => (await fetch(target + "api/keys/put", { method: "POST", mode: "no-cors", body })).status);
  await attempt("form", () => new Promise((resolve) => {
    const frame = document.createElement("iframe");
    frame.name = "sink";
    document.body.append(frame);
    // Set only now: appending an empty frame fires a load event too.
    frame.onload = () => resolve("sent");
    const form = document.createElement("form");
    form.method = "post";
    form.target = "sink";
    form.enctype = "text/plain";
    form.action = target + "api/keys/put";
    const field = document.createElement("input");
    // The form joins name and value with "=", which yields valid JSON.
    field.name = body.slice(0, -1) + ', "x": "';
    field.value = '"}';
    form.append(field);
    document.body.append(form);
    form.submit();
  }));
  await attempt("frame", () => new Promise((resolve) => {
    const frame = document.createElement("iframe");
    frame.onload = () => { try { resolve(frame.contentDocument === null ? "closed" : "open"); } catch { resolve("closed"); } };
    frame.src = target;
    document.body.append(frame);
  }));
  return outcomes;
}`;

test("a cross-origin page cannot read from, write through or frame the console", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const elsewhere = createServer((_, response) =>
    response.setHeader("content-type", "text/html").end("<!doctype html>"),
  );
  await new Promise<void>((resolve) => elsewhere.listen(0, "127.0.0.1", resolve));
  try {
    await using browserPage = await openPage(`http://127.0.0.1:${(elsewhere.address() as AddressInfo).port}/`);
    const written = JSON.stringify({ name: "intruder", value: { text: "x", encoding: "utf-8" }, revision: 0 });
    const outcomes = await browserPage.page.evaluate(`(${attempts})(${JSON.stringify([server.url, written])})`);
    const { read, "read with our header": second, frame } = outcomes as { readonly [attempt: string]: string };
    assert.deepEqual([read, second, frame], ["TypeError", "TypeError", "closed"]);
    assert.equal(await client.kv.get("intruder"), undefined);
    // Control: the same request succeeds with the console's own header.
    assert.equal((await callApi(server, "/keys/put", { body: JSON.parse(written) })).status, 200);
    assert.equal((await client.kv.get("intruder"))?.value, "x");
    // The browser logs an error for each blocked attempt. Close the page first, so that none arrives later.
    await browserPage.page.close();
    assert(browserPage.errors.length > 0);
    browserPage.errors.length = 0;
  } finally {
    elsewhere.closeAllConnections();
    elsewhere.close();
  }
});
