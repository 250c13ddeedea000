// The overview page: health checks, key figures, charts and member status.
import type { JSX } from "preact";
import type { Overview, OverviewMember } from "../../../shared/overview.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { count, percent } from "../../lib/number.ts";
import { duration } from "../../lib/time.ts";
import { Progress } from "../../ui/notice.tsx";
import { Page, Stat, Stats } from "../../ui/page.tsx";
import { Findings } from "./findings.tsx";
import { LeaderChanges } from "./leader-changes.tsx";
import { Members, nameOf } from "./members.tsx";
import { Trends } from "./trends.tsx";

const text = texts({
  en: {
    title: "Overview",
    loading: "Loading cluster status…",
    leader: "Leader",
    noLeader: "none",
    leads: (age: string) => `for at least ${age}`,
    leadsSince: (age: string) => `for ${age}`,
    members: "Reachable members",
    ofAll: (some: string, all: string) => `${some} of ${all}`,
    mayFail: (spare: string) => `failure tolerance: ${spare}`,
    noneMayFail: "failure tolerance: 0",
    noQuorum: "quorum lost",
    keys: "Keys",
    keysUnknown: "metrics unavailable",
    revision: "Revision",
    store: "Quota usage",
    storeUnknown: "quota unknown",
    ofQuota: "highest of all members",
  },
  zh: {
    title: "概览",
    loading: "正在加载集群状态……",
    leader: "领导者",
    noLeader: "无",
    leads: (age) => `至少已 ${age}`,
    leadsSince: (age) => `已 ${age}`,
    members: "可达成员",
    ofAll: (some, all) => `${some} / ${all}`,
    mayFail: (spare) => `可容忍故障数：${spare}`,
    noneMayFail: "可容忍故障数：0",
    noQuorum: "已失去法定人数",
    keys: "键",
    keysUnknown: "指标不可用",
    revision: "修订版本",
    store: "配额使用率",
    storeUnknown: "配额未知",
    ofQuota: "各成员中的最高值",
  },
});

const refreshMs = 2_000;

export function OverviewPage(): JSX.Element {
  const { value, error, loadedAtMs } = useLoaded<Overview>("/overview", { intervalMs: refreshMs });
  return (
    <Page title={text().title}>
      <Progress error={error} loadedAtMs={loadedAtMs} />
      {value === undefined && error === undefined && <p class="quiet">{text().loading}</p>}
      {value !== undefined && (
        <>
          <Findings findings={value.findings} areWorkloadsChecked={value.areWorkloadsChecked} />
          <Figures overview={value} />
          <Trends timeline={value.timeline} members={value.members} />
          <Members members={value.members} />
          <LeaderChanges
            changes={value.leaderChanges}
            omitted={value.omittedLeaderChanges}
            watchedMs={value.watchedMs}
          />
        </>
      )}
    </Page>
  );
}

function Figures({ overview }: { readonly overview: Overview }): JSX.Element {
  const { members, leaderChanges, watchedMs } = overview;
  const leader = members.find(({ role }) => role === "leader");
  const [change] = leaderChanges;
  const most = (figure: (member: OverviewMember) => number | undefined): number | undefined => {
    const known = members.flatMap((member) => figure(member) ?? []);
    return known.length === 0 ? undefined : Math.max(...known);
  };
  const [keys, revision] = [most((member) => member.keys), most((member) => member.revision)];
  const share = most(({ store }) => (store?.quotaBytes === undefined ? undefined : store.usedBytes / store.quotaBytes));
  return (
    <Stats>
      <Stat
        label={text().leader}
        value={leader === undefined ? text().noLeader : nameOf(leader)}
        hint={
          leader === undefined
            ? undefined
            : change === undefined
              ? text().leads(duration(watchedMs))
              : text().leadsSince(duration(change.ageMs))
        }
      />
      <Quorum members={members} />
      <Stat
        label={text().keys}
        value={keys === undefined ? "—" : count(keys)}
        hint={keys === undefined ? text().keysUnknown : undefined}
      />
      <Stat label={text().revision} value={revision === undefined ? "—" : count(revision)} />
      <Stat
        label={text().store}
        value={share === undefined ? "—" : percent(share)}
        hint={share === undefined ? text().storeUnknown : text().ofQuota}
      />
    </Stats>
  );
}

/** Shows reachable voters and failure tolerance. Learners do not count toward quorum. */
function Quorum({ members }: { readonly members: readonly OverviewMember[] }): JSX.Element {
  const voters = members.filter(({ role }) => role !== "learner");
  const reachable = voters.filter(({ outage }) => outage === undefined).length;
  const spare = reachable - (Math.floor(voters.length / 2) + 1);
  const hint = spare < 0 ? text().noQuorum : spare === 0 ? text().noneMayFail : text().mayFail(count(spare));
  return <Stat label={text().members} value={text().ofAll(count(reachable), count(voters.length))} hint={hint} />;
}
