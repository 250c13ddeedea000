// A command that writes credentials replaces only its own earlier output. Each command is run over the output of every
// other one, and over files of a user.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { contentOf } from "../../../support/local-member.ts";
import { appClusters } from "../app/app-cluster.ts";
import { type ProcessResult, runInProcess } from "../run-program.ts";

type Writer = (dir: string) => Promise<ProcessResult>;

const [[, getCluster]] = appClusters() as [ReturnType<typeof appClusters>[number]];
const exporting =
  (file: string): Writer =>
  (dir) =>
    runInProcess(["cert", "export", file, dir]);
const filesIn = (dir: string) => new Map(readdirSync(dir).map((name) => [name, readFileSync(join(dir, name), "utf8")]));
const tokenOf = (claims: object): string => `e30.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.c2ln`;

async function setUp() {
  const cluster = await getCluster();
  const root = mkdtempSync(join(cluster.dir, "case-"));
  const newDir = (): string => mkdtempSync(join(root, "dir-"));
  const contextOf = (fields: object): string => {
    const path = join(newDir(), "context.json");
    writeFileSync(path, JSON.stringify({ version: 1, endpoints: ["http://127.0.0.1:1"], ...fields }));
    return path;
  };
  const create = async (args: string): Promise<string> => {
    const path = join(newDir(), "context.json");
    await cluster.must(`app create ${args} --output=${path}`);
    return path;
  };
  return { cluster, newDir, contextOf, create };
}

test("no command replaces the credentials of another user, namespace or cluster, or a file of the user", async () => {
  const { cluster, newDir, contextOf, create } = await setUp();
  const login = { username: "it's", password: "a\nb" };
  const writers: { readonly [name: string]: Writer } = {
    "export of shop": exporting(await create("shop")),
    "export of billing": exporting(await create("billing")),
    "export of shop in a namespace": exporting(await create("shop --namespace=staging/")),
    "export of a password": exporting(contextOf(login)),
    "export of another user's password": exporting(contextOf({ ...login, username: "ann" })),
    "export of a password in a namespace": exporting(contextOf({ ...login, namespace: "a/" })),
    "export for another cluster": exporting(contextOf({ ...login, endpoints: ["http://127.0.0.1:2"] })),
    "export of a token": exporting(contextOf({ token: tokenOf({ username: "bob" }) })),
    "export of another user's token": exporting(contextOf({ token: tokenOf({ username: "eve" }) })),
    "export without a login": exporting(contextOf({})),
    "issue for shop": (dir) => cluster.run(`cert issue shop --output=${dir}`),
    "issue for billing": (dir) => cluster.run(`cert issue billing --output=${dir}`),
    "create for a": (dir) => cluster.run(`app create a --output=${dir}/app.json`),
    "create for b": (dir) => cluster.run(`app create b --output=${dir}/app.json`),
  };
  const places = new Map<string, string>();
  for (const [name, write] of Object.entries(writers)) {
    places.set(name, newDir());
    const { status, stderr } = await write(places.get(name)!);
    assert.equal(status, 0, stderr);
  }
  const ownFiles = [
    ...["ca.pem", "cert.pem", "key.pem", "client.pem", "etcd.env", "app.json"].map((name) => [name, "mine\n"] as const),
    ["etcd.env", "ETCD_NAME=m1\nETCDCTL_ENDPOINTS=http://127.0.0.1:1\n"],
    ["etcd.env", "ETCDCTL_ENDPOINTS=http://127.0.0.1:1\nETCDCTL_CERT=/my.crt\nETCDCTL_KEY=/my.key\n"],
  ] as const;
  for (const [index, [name, text]] of ownFiles.entries()) {
    const dir = newDir();
    writeFileSync(join(dir, name), text);
    places.set(`the user's ${name} (${index})`, dir);
  }
  const problems: string[] = [];
  for (const [owner, place] of places) {
    for (const [name, write] of Object.entries(writers)) {
      const dir = newDir();
      cpSync(place, dir, { recursive: true });
      const before = filesIn(dir);
      const { status, stderr } = await write(dir);
      const after = filesIn(dir);
      const replaced = [...before.keys()].filter((file) => after.get(file) !== before.get(file));
      if (name === owner) assert.equal(status, 0, `${name} again: ${stderr}`);
      else if (replaced.length > 0) problems.push(`${name} replaces ${replaced} of ${owner}`);
      else if (status !== 0 && after.size > before.size) problems.push(`${name} fails, but writes beside ${owner}`);
    }
  }
  assert.equal(problems.length, 0, problems.join("\n"));
});

test("an export follows new credentials and endpoints of its application", async () => {
  const { cluster, newDir, contextOf, create } = await setUp();
  const first = await create("api");
  const second = join(newDir(), "context.json");
  await cluster.must(`app reissue api --output=${second}`);
  const { endpoints, tls } = JSON.parse(readFileSync(second, "utf8"));
  const renamed = endpoints.map((url: string) => url.replace("127.0.0.1", "localhost"));
  const sequences = [
    [first, second, contextOf({ endpoints: renamed, tls })],
    [first, contextOf({ endpoints, tls: { ca: tls.ca }, username: "api", password: "a" }), second],
    ["a", "b"].map((password) => contextOf({ username: "ann", password })),
    [1, 2].map((exp) => contextOf({ token: tokenOf({ username: "ann", exp }) })),
    [contextOf({}), contextOf({ endpoints: ["http://127.0.0.1:2", "http://127.0.0.1:1"] })],
  ];
  for (const files of sequences) {
    const dir = join(newDir(), "it's new");
    mkdirSync(dir);
    for (const file of files) {
      const before = contentOf(dir);
      const { status, stderr } = await exporting(file)(dir);
      assert.equal(status, 0, stderr);
      assert.notDeepEqual(contentOf(dir), before);
    }
  }
});
