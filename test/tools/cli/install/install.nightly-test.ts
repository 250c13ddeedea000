// `quorate install` on three hosts with real systemd.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { VirtualNetwork } from "../../../support/network-namespaces.ts";
import { run } from "../../../support/process.ts";
import { SystemdHost } from "../../../support/systemd-host.ts";
import { waitFor } from "../../../support/wait.ts";

const canBoot = await run("systemd-nspawn", [
  ...["--directory=/", "--volatile=yes", "--register=no", "--keep-unit", "--private-network", "--console=pipe"],
  "true",
]).then(
  ({ status }) => status === 0,
  () => false,
);
const skip = !canBoot && "requires root and systemd-nspawn";

const sidecars =
  "--console --console-addr=0.0.0.0:2390 --registry-dns-addr=0.0.0.0:53 --registry-xds-addr=127.0.0.1:8502";
const initFlags = `init ${sidecars} --service-prefix=services/ --backup-location=/srv/backups`;
const timeouts = "--dial-timeout=20s --command-timeout=30s";
const asShop = `QUORATECTL_CONTEXT=/run/shop.json quorate ${timeouts}`;

const stateOf = async (host: SystemdHost, property: string): Promise<string> =>
  (await host.must(`systemctl show --value -p ${property} quorate`)).trim();

describe("quorate install", { skip }, () => {
  const network = new VirtualNetwork();
  const hosts: SystemdHost[] = [];
  let [a, b, c] = hosts as [SystemdHost, SystemdHost, SystemdHost];
  let [join, recoveryKey] = ["", ""];

  /** Waits for three voters, and returns their IDs. */
  async function voters(): Promise<string[]> {
    let ids: string[] = [];
    await waitFor(
      "the cluster has three voters",
      async () => {
        const lines = (await a.run(`quorate ${timeouts} member list`)).stdout.trim().split("\n");
        ids = lines.filter((line) => /started.*false$/.test(line)).map((line) => line.split(",")[0]!);
        return ids.length === 3 && lines.length === 3;
      },
      120_000,
      500,
    );
    return ids;
  }

  before(async () => {
    for (const number of [1, 2, 3]) hosts.push(await SystemdHost.boot(await network.createMachine(number)));
    [a, b, c] = hosts as [SystemdHost, SystemdHost, SystemdHost];
  });
  after(async () => {
    await Promise.allSettled(hosts.map((host) => host[Symbol.asyncDispose]()));
    await network.close();
  });

  test("a dry run and rejected arguments change nothing", async () => {
    const { steps, files } = JSON.parse(await a.must(`quorate install ${initFlags} --dry-run`));
    assert.match(steps[0], /^run useradd/);
    assert.match(files["/etc/quorate/member.env"], /^QUORATE_CONSOLE_ADDR="0.0.0.0:2390"$/m);
    await a.must("install -d -o 65534 /run/other");
    for (const [args, expected] of [
      ["", /takes `init` for a new cluster/],
      ["init --console-addr=2390", /expected: +host:port/],
      ["init --data-dir=data", /it is relative/],
      ["init --data-dir=/root/data", /no access to \/root/],
      ["init --audit-log=/var/log/audit.log", /failed to use \/var\/log: it is shared/],
      ["init --audit-log=/srv/audit.log", /the member would own \/srv/],
      ["init --backup-location=/srv/q --data-dir=/srv/q/data", /inside --backup-location/],
      ["init --data-dir=/run/other/data", /its parent \/run\/other does not belong to root/],
      ["init --force-new-cluster", /every restart/],
    ] as const) {
      const { status, stderr } = await a.run(`quorate install ${args}`);
      assert.notEqual(status, 0, args);
      assert.match(stderr, expected);
    }
    await a.must("! id quorate && test ! -e /etc/quorate && test ! -e /etc/systemd/system/quorate.service");
  });

  test("it warns if another user can replace the program", async () => {
    const { stderr } = await a.run("chown 65534 /opt/bin; quorate install init --dry-run; chown 0 /opt/bin");
    assert.match(stderr, /A user other than root can change \/opt\/bin/);
  });

  test("one command per host gives a secure cluster that runs as a service user", async () => {
    const { status, stdout, stderr } = await a.run(`quorate install ${initFlags}`);
    assert.equal(status, 0, stderr);
    for (const listener of ["Console", "DNS server", "xDS server"])
      assert(stderr.includes(`${listener} listening on`), stderr);
    assert.doesNotMatch(stdout + stderr, /qr[tk]1\./);
    assert.match(stderr, /sudo quorate token create[\s\S]*create-recovery-key/);
    const terminal = await a.must(`script -qec "quorate install ${initFlags} -w json 2>/dev/null" /dev/null`);
    const result = JSON.parse(terminal);
    assert.match(result.joinCommand, / --service-prefix=services\//);
    [join, recoveryKey] = [result.joinCommand.replace(/^sudo /, ""), result.recoveryKey];
    const wrong = await c.run(join.replace(/(--token qrt1\.)\w+/, "$1000000000000"));
    assert.match(wrong.stderr, /unknown or revoked[\s\S]*failed to start the member/);
    assert.deepEqual([wrong.status, await stateOf(c, "UnitFileState")], [1, ""]);
    await Promise.all([b.must(join), c.must(`${join} --data-dir=/srv/data`)]);
    await voters();

    for (const host of hosts) {
      // Not a sidecar, which `systemctl stop` would signal instead of the member.
      const command = await host.must(`ps -o user=,args= -p ${await stateOf(host, "MainPID")}`);
      assert.match(command, /^quorate .*\/quorate(\.js)? (init|serve)$/m);
      const stored = await host.must("journalctl -o cat; cat /etc/quorate/*.env; ls /run");
      assert.doesNotMatch(stored, /qr[tk]1\.|quorate-token|MEMBER_COMMAND/);
    }
    const asNobody = await b.run("setpriv --reuid=65534 quorate member list");
    assert.match(asNobody.stderr, /use sudo/);
  });

  test("DNS and the console work without further setup", async () => {
    await a.must(`quorate ${timeouts} service add-persistent db --address=10.0.0.5:5432`);
    const query = `dns.setServers(["${c.address}"]); dns.promises.resolve4("db.service.quorate").then(console.log)`;
    await waitFor("DNS has the instance", async () =>
      (await b.run(`/opt/node -e '${query}'`)).stdout.includes("10.0.0.5"),
    );

    await a.must(`quorate ${timeouts} user add alice:secret --role root`);
    const curl = "curl -sSf --cacert /etc/quorate/pki/ca/client-ca.pem -b jar -c jar -H quorate-console:page";
    const api = `https://${c.address}:2390/ui/api`;
    const overview = await b.must(
      `cd /run; ${curl} -o /dev/null --json '{"name":"alice","password":"secret"}' ${api}/login; ${curl} ${api}/overview`,
    );
    const { members, findings } = JSON.parse(overview);
    assert.equal(members.length, 3);
    assert.doesNotMatch(JSON.stringify(findings), /certificate\.untrusted/);
  });

  test("one more command connects an application", async () => {
    const file = await a.must(
      `quorate ${timeouts} app create shop --calls=db --output=/run/shop.json >/dev/null; cat /run/shop.json`,
    );
    await b.must(`cat >/run/shop.json <<'END'\n${file}END`);
    assert.match(await b.must(`${asShop} service show db`), /10\.0\.0\.5/);
    assert.match((await b.run(`${asShop} put db/x 1`)).stderr, /permission denied/);
  });

  test("a second run restarts the member only if a setting has changed", async () => {
    const pid = await stateOf(a, "MainPID");
    assert.deepEqual(JSON.parse(await a.must(`quorate install ${initFlags}`)).steps, []);
    assert.deepEqual(JSON.parse(await b.must(join)).steps, []);
    assert.match((await c.run(join)).stderr, /failed to change --data-dir: the installed member has \/srv\/data/);
    const moved = await a.run(
      "echo 'data-dir: /srv/moved' >/etc/quorate/m.yml; quorate install init --config-file=/etc/quorate/m.yml",
    );
    assert.match(moved.stderr, /failed to change --data-dir/);
    assert.equal(await stateOf(a, "MainPID"), pid);

    const { status, stdout, stderr } = await a.run(`quorate install init ${sidecars} --name='a "b" $c\\'`);
    assert.equal(status, 0, stderr);
    assert.match(stderr, /--backup-location is not among the flags/);
    assert.equal(JSON.parse(stdout).joinCommand, undefined);
    assert((await b.must(`quorate ${timeouts} member list`)).includes(', a "b" $c\\, '));
  });

  test("wiped members heal after the token was revoked", async () => {
    await a.must(`quorate ${timeouts} token revoke ${/--token (\S+)/.exec(join)![1]}`);
    for (const [host, dir] of [
      [c, "/srv/data"],
      [a, "/var/lib/quorate"],
    ] as const) {
      const ids = await voters();
      await host.must(`systemctl stop quorate; rm -r ${dir}; timeout 100 systemctl start quorate`);
      assert.equal((await voters()).filter((id) => !ids.includes(id)).length, 1);
    }
  });

  test("the files that root writes to the PKI directory stay readable by the member", async () => {
    await b.must(`quorate cert create-ca /run/next; quorate ${timeouts} cert rotate-ca trust /run/next`);
    assert.equal(await b.must("find /var/lib/quorate.pki ! -user quorate"), "");
  });

  test("uninstall stops the member gracefully and keeps its data", async () => {
    const ids = await voters();
    await b.must("quorate uninstall; ! pgrep -u quorate; test ! -e /etc/systemd/system/quorate.service");
    const log = await b.must("journalctl --sync; journalctl -o cat -u quorate");
    assert.match(log, /"msg":"stopped"/);
    assert.doesNotMatch(log, /Killing process|timed out\. Killing|graceful shutdown timed out/);
    assert.deepEqual(JSON.parse(await b.must("quorate uninstall")).steps, []);
    await b.must(join);
    assert.deepEqual(await voters(), ids);
  });

  test("after a total loss, a snapshot and the recovery key restore the cluster for its applications", async () => {
    await c.must(`quorate ${timeouts} snapshot save /run/backup.db`);
    // No member creates an empty cluster by itself.
    for (const host of [a, b]) {
      const { status } = await host.run("systemctl stop quorate; rm -r /var/lib/quorate*; systemctl start quorate");
      assert.notEqual(status, 0);
      assert.match(await host.must("journalctl --sync; journalctl -o cat -u quorate"), /does not contain the CA keys/);
    }
    await Promise.all(hosts.map((host) => host.must("quorate uninstall; rm -rf /var/lib/quorate* /srv/data")));
    const restore = "quorate snapshot restore /run/backup.db --data-dir=/var/lib/quorate/data --max-session-ttl=0";
    assert.match(
      (await c.run(`echo ${recoveryKey} | ${restore} --recovery-key-file=/dev/stdin`)).stderr,
      /quorate install init$/m,
    );
    assert.equal(JSON.parse(await c.must("quorate install init")).recoveryKey, undefined);
    assert.match(await b.must(`${asShop} service show db`), /10\.0\.0\.5/);
  });

  test("a unit that someone else wrote is left alone", async () => {
    await b.must("printf '[Service]\\nExecStart=true\\n' >/etc/systemd/system/quorate.service");
    for (const command of [join, "quorate uninstall"]) assert.match((await b.run(command)).stderr, /not written by/);
  });
});
