// A page is current, or says that it is not, and recovers by itself.
import { test } from "node:test";
import { Queue, Registry } from "../../../../recipes/index.ts";
import { contentOf, openEveryPage, type Tab } from "./every-page.ts";

/** The overview stays current during an outage, and shows it. */
const warningOf = ({ page, path }: Tab) =>
  page.getByText(path === "overview" ? "quorum lost" : /Showing data from/).first();

test("every page follows the cluster, reports an outage and recovers", async (t) => {
  await using site = await openEveryPage();
  const { client, members, onEveryPage, pageAt } = site;

  await t.test("explanations, lists and counts follow changes", async () => {
    await new Queue(client, "queues/payroll").deadLetters.retryAll();
    await pageAt("coordination?queue")
      .getByRole("region", { name: "Status" })
      .getByText("0 in the dead letter queue")
      .waitFor();
    await client.kv.put("payroll/bonus", "1");
    await pageAt("keys?prefix").getByRole("treeitem", { name: "bonus" }).waitFor();
    await pageAt("keys?prefix").getByText("3 keys").waitFor();
    await client.kv.delete("payroll/bonus");
  });

  await t.test("the explanation of a service follows its instances", async () => {
    const story = pageAt("services/").locator(".story");
    const registration = await new Registry(client).register({ service: "payroll", address: "10.9.8.6:80" });
    await story.getByText("Instances that receive traffic: 2.").waitFor();
    await registration.close();
    await story.getByText("Instances that receive traffic: 1.").waitFor();
  });

  await t.test("a search shows its age, and Refresh repeats it", async () => {
    const page = pageAt("keys?prefix");
    await page.getByRole("searchbox").fill("payroll/s");
    await page.getByText(/Searched \d+ sec.* ago/).waitFor();
    await client.kv.put("payroll/stamp", "1");
    await page.getByRole("button", { name: "Refresh" }).click();
    await page.getByRole("treeitem", { name: "payroll/stamp" }).waitFor();
    await client.kv.delete("payroll/stamp");
    await page.getByRole("searchbox").clear();
  });

  await t.test("the expiry of a key counts down", async () => {
    const page = await site.context.newPage();
    await page.goto(`${site.url}keys?key=payroll/session`);
    await page.getByText(/expires in 1 hr 5\d min/).waitFor();
    const lease = await client.lease.grant({ ttl: "9m" });
    await client.kv.put("brief", "", { leaseId: lease.id });
    await page.goto(`${site.url}keys?key=brief`);
    const first = await page.getByText(/expires in/).innerText();
    await page
      .getByText(/expires in/)
      .filter({ hasNotText: first })
      .waitFor();
    await page.close();
  });

  await t.test("an outage is shown until it ends", async () => {
    await Promise.all(members.map((member) => member.kill()));
    await onEveryPage((tab) => warningOf(tab).waitFor());
    await Promise.all(members.map((member) => member.start()));
    await onEveryPage(async (tab) => {
      await warningOf(tab).waitFor({ state: "detached" });
      if (!tab.path.includes("queue")) await contentOf(tab).waitFor();
    });
  });
});
