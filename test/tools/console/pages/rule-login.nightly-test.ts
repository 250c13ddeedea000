// Nothing of one login remains for the next.
import assert from "node:assert/strict";
import { test } from "node:test";
import { contentOf, logIn, openEveryPage, password, type Tab } from "./every-page.ts";

/** Also checks the hidden elements. */
async function expectForgotten({ page, shows }: Tab): Promise<void> {
  const text = (await page.locator("body").textContent())!;
  for (const secret of [shows, "100000 euros", "a draft"]) assert(!text.includes(secret), secret);
}

test("no page keeps what an earlier user saw", async (t) => {
  await using site = await openEveryPage();
  const { context, onEveryPage, pageAt } = site;
  const key = pageAt("keys?key");
  const expectAnn = () =>
    onEveryPage(async (tab) => {
      await tab.page.getByRole("banner").getByText("ann", { exact: true }).waitFor();
      if (!tab.isPublic) await expectForgotten(tab);
    });
  const returnAsRoot = async (): Promise<void> => {
    await key.getByRole("button", { name: "Log out" }).click();
    await logIn(key, "root");
    await onEveryPage((tab) => contentOf(tab).waitFor());
  };

  await t.test("after the session has expired", async () => {
    await key.getByText("History", { exact: true }).click();
    await key.getByText("100000 euros").waitFor();
    await key.getByRole("button", { name: "Edit" }).click();
    await key.getByRole("textbox", { name: "New value" }).fill("a draft");
    await context.clearCookies();
    await onEveryPage(async (tab) => {
      await tab.page.getByText("Your session has expired").waitFor();
      assert(!(await contentOf(tab).isVisible()));
    });
    await logIn(key, "ann");
    await expectAnn();
    assert.equal(await key.getByRole("textbox", { name: "New value" }).count(), 0);
  });

  await t.test("after a login that no tab was told about", async () => {
    await returnAsRoot();
    const headers = { "quorate-console": "page" };
    await context.request.post(`${site.url}api/login`, { headers, data: { name: "ann", password } });
    await expectAnn();
  });

  await t.test("after a logout in another tab", async () => {
    await returnAsRoot();
    await key.getByRole("button", { name: "Log out" }).click();
    await onEveryPage(async (tab) => {
      await tab.page.getByText("Authentication is enabled on this cluster").waitFor();
      await expectForgotten(tab);
    });
  });
});
