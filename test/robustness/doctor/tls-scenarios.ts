// Certificates that expire, and clients whose TLS or auth flags do not match the cluster.
import assert from "node:assert/strict";
import type { Finding } from "../../../tools/diagnostics/index.ts";
import type { DoctorCluster } from "./doctor-cluster.ts";
import { quoted, type Scenario } from "./scenario.ts";

const threeTimes = (code: Finding["code"]): readonly Finding["code"][] => [code, code, code];

/** Replaces the files of the certificate that a finding names. */
function renew(cluster: DoctorCluster, finding: Finding): void {
  const url = quoted(finding, /certificate at (\S+) .* Replace its certificate and key files; no restart/);
  cluster.issue(cluster.members.find(({ clientUrl }) => clientUrl === url)!.name, 365);
}

/** Runs a suggested `quorate doctor` command, and checks that it now sees all members. */
async function runDoctor(cluster: DoctorCluster, finding: Finding): Promise<void> {
  const findings = JSON.parse(await cluster.run(finding)) as readonly Finding[];
  assert.equal(findings.find(({ code }) => code === "member.reachable")?.values["count"], 3);
}

export const tlsScenarios: readonly Scenario[] = [
  {
    title: "the CA expires tomorrow",
    isInCi: true,
    async run(cluster) {
      cluster.replaceCa(1);
      const { level, text } = (await cluster.diagnose(["certificate.caExpiring"]))("certificate.caExpiring");
      assert.equal(level, "problem");
      assert.match(text, /Test CA expires .* replace it in the CA files of all members and clients/);
      cluster.replaceCa(3650);
    },
  },
  {
    title: "the CA has expired",
    async run(cluster) {
      cluster.replaceCa(-1);
      await cluster.diagnose(["certificate.caExpired"]);
      cluster.replaceCa(3650);
    },
  },
  {
    title: "a member's certificate expires in two weeks",
    isForEtcd: true,
    async run(cluster) {
      cluster.issue("m2", 14);
      const expiring = (await cluster.diagnose(["certificate.expiring"]))("certificate.expiring");
      assert.equal(expiring.level, "warning");
      renew(cluster, expiring);
    },
  },
  {
    title: "a member's certificate has expired",
    isForEtcd: true,
    async run(cluster) {
      cluster.issue("m1", -1);
      renew(cluster, (await cluster.diagnose(["certificate.expired"]))("certificate.expired"));
    },
  },
  {
    title: "the client certificate has expired",
    isForEtcd: true,
    async run(cluster) {
      cluster.issue("nobody", -1);
      await cluster.diagnose([...threeTimes("tls.clientRejected"), "certificate.ownExpired"]);
      cluster.issue("nobody", 365);
    },
  },
  {
    title: "the client has no certificate, or does not trust the CA",
    isForEtcd: true,
    async run(cluster) {
      const without = (pattern: RegExp) => cluster.loginFlags().filter((flag) => !pattern.test(flag));
      const rejected = await cluster.diagnose(threeTimes("tls.clientRejected"), without(/^--(cert|key)=/));
      assert.match(rejected("tls.clientRejected").text, /is running.* with --cert and --key/);
      const untrusted = await cluster.diagnose(threeTimes("certificate.untrusted"), without(/^--cacert=/));
      assert.match(untrusted("certificate.untrusted").text, /with --cacert/);
    },
  },
  {
    title: "the endpoints use http:// for TLS ports",
    isForEtcd: true,
    async run(cluster) {
      const flags = cluster.loginFlags().map((flag) => flag.replaceAll("https:", "http:"));
      await runDoctor(cluster, (await cluster.diagnose(threeTimes("tls.scheme"), flags))("tls.scheme"));
    },
  },
  {
    title: "the password is wrong",
    isForEtcd: true,
    async run(cluster) {
      const flags = [...cluster.flags("nobody"), "--user=root:wrong"];
      await runDoctor(cluster, (await cluster.diagnose(["login.failed"], flags))("login.failed"));
    },
  },
];
