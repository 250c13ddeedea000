// Translates the sentences of log lines and of doctor into remedies. A sentence that gives an order, or has a condition,
// must consist of the phrases in this file. They include harmful ones, so that the checker can say why those are wrong.
import assert from "node:assert/strict";

/** What the operator knows when reading a sentence. */
export interface Situation {
  /** Whether the members other than the sentence's subject are a working quorum. */
  readonly hasQuorum: boolean;
  /** Whether another member has data of any quality. */
  readonly hasOtherData: boolean;
  /** Whether the subject has failed to recover with its usual command, or its machine is lost. */
  readonly hasFailed: boolean;
}

export type Action =
  | "wait"
  | "start"
  | "replace"
  | "run the command"
  | "run the command and replace"
  | "start as it is"
  | "use an empty WAL directory"
  | "put an older copy back"
  | "finish the move"
  | "move back"
  | "copy back"
  | "force this member"
  | "force an intact member"
  | "follow the runbook"
  | "restore";

export interface Remedy {
  readonly action: Action;
  readonly sentence: string;
  /** Whether the sentence's condition holds. */
  readonly applies: boolean;
}

const always = (): boolean => true;
const never = (): boolean => false;

const conditions: readonly (readonly [RegExp, (situation: Situation) => boolean])[] = [
  [/^If the other members have a quorum,/, ({ hasQuorum }) => hasQuorum],
  [
    /^If (a majority of the members is (corrupt or lost|lost or damaged)|the other members are lost),/,
    (s) => !s.hasQuorum,
  ],
  [/^Only if the (unreachable members are lost permanently and will never start again):/, always],
  [/^Only if the other members are lost or damaged:|^If the alarm stays,/, ({ hasQuorum }) => !hasQuorum],
  [/^If no other member's data is left,/, ({ hasOtherData }) => !hasOtherData],
  [/^If \S+ has only lost its data,|^If this reason persists,/, always],
  [/^Only if (that fails or its host|\S+ or its data) is lost permanently:/, ({ hasFailed }) => hasFailed],
  [/^If it exits or is still running[^,]*(, as during a repair)?,/, always],
  [/^To (replace (it|this member)( yourself)?|add it again),/, always],
  [/^To add this member to the new cluster,/, ({ hasQuorum }) => hasQuorum],
  // No case has these causes or goals.
  [
    /^If ((it|that directory) is elsewhere|its address has changed|the cluster (has never been operational|is at another address)),/,
    never,
  ],
  [
    /^(After a restore|To ((do|replace) it manually|check|keep (its|this member's) data instead[^,]*|join a different cluster))[,:].*/,
    never,
  ],
  [/^To (start as a new member instead|force a new cluster( again)?),.*/, never],
  [/^To start this member as it is,/, ({ hasQuorum }) => !hasQuorum],
];

const phrases: readonly (readonly [RegExp, Action?])[] = [
  [/A repair normally needs no command/, "wait"],
  [
    /(empty|move the files in) its --data-dir and --wal-dir( to another directory)?, and start it with --join[^.]*/,
    "replace",
  ],
  [/remove this one and add it again/, "replace"],
  [/run this command, .*start (a|the) member with .*that the command prints/i, "run the command and replace"],
  [/Set --wal-dir to this member's WAL, or to an empty directory/, "use an empty WAL directory"],
  [/remove it with this command/, "run the command"],
  [
    /start this one without --force-new-cluster|Start (it( if it has stopped)?(?=[.,])|the (other members|members that are down))|start it with its usual command/,
    "start",
  ],
  [/delete \S+quarantine\.json/, "start as it is"],
  [/restore (all of this member's directories|the whole data directory) from one backup/i, "put an older copy back"],
  [/start it once without --force-new-cluster to complete that, and try again/i, "finish the move"],
  [/stop this one, move those files back and start it with --force-new-cluster/, "move back"],
  [
    /move the files in its --data-dir and --wal-dir to another directory, copy member\/previous from there .* try again/,
    "copy back",
  ],
  [/use --force-new-cluster/, "force this member"],
  [/back up \S+, stop all members, and start \S+ once with --force-new-cluster/, "force this member"],
  [/start (an|the most recent) intact member with --force-new-cluster/, "force an intact member"],
  [/follow "Losing the quorum" in docs\/operations\/recovery\.md/i, "follow the runbook"],
  [/(move the data directory aside, and )?restore a (backup|snapshot)/i, "restore"],
  // The operator has waited for the cluster to settle before reading the advice.
  [/, and wait a few minutes:/],
  // Introductions, and orders that need something that no case has.
  [/replace (the member|this member|this one):/],
  [/Put the file back|Restore that directory|use the data of a current member/i],
  [/set --data-dir to it|set --wal-dir and check that its volume is mounted/],
  [/empty the data directories of all members instead|restart it and run doctor again|pass its client URLs/],
  [/check the network between the members|Check that machine's disk and memory|See docs\/operations\/recovery\.md/],
  [/see "Corruption" in docs\/operations\/recovery\.md|see "Default backups" in docs\/operations\/backup\.md/],
  [/Promote it to make it a voting member|Add a voting member to --endpoints|Check its disk and network latency/],
  [/Resume or restart it, and start any members that are down/],
];

const verbs =
  "add|back up|check|choose|copy|correct|create|delete|disable|disarm|empty|follow|free|keep|move|pass|promote|put|" +
  "remove|replace|restart|restore|resume|run|see|set|start|stop|try|use|wait";
const order = new RegExp(`(^|[,;:] )\\s*((and|or|then|otherwise) )*(${verbs}) `, "i");

/**
 * Returns the remedies in a text, in their order.
 *
 * @throws AssertionError if a sentence is not understood.
 */
export function remediesIn(text: string, situation: Situation): Remedy[] {
  const remedies: Remedy[] = [];
  let applies = true;
  for (const sentence of text.split(/(?<=\.) (?=[A-Z])/)) {
    const [condition, holds] = conditions.find(([pattern]) => pattern.test(sentence)) ?? [/^Otherwise,?/, always];
    applies = sentence.startsWith("Otherwise") ? !applies : holds(situation);
    let rest = sentence.replace(condition, "");
    for (const [pattern, action] of phrases) {
      if (action !== undefined && pattern.test(rest)) remedies.push({ action, sentence, applies });
      rest = rest.replace(pattern, "");
    }
    assert(!order.test(rest) && !/^(If|Only if|To) /.test(rest), `unknown advice: ${sentence}`);
  }
  return remedies;
}

/** Returns the last error or advice in a member's log. */
export function lastAdviceIn(output: string): string {
  const texts = output.split("\n").flatMap((line) => {
    // Problems with the flags precede the log.
    if (line.startsWith("quorate: ")) return [line];
    if (!line.startsWith("{") || !line.endsWith("}")) return [];
    const { level, msg, advice } = JSON.parse(line);
    if (level === "fatal") return [advice === undefined ? msg : `${msg.replace(/\.$/, "")}. ${advice}`];
    return advice !== undefined && /^waiting to|corrupt|diverged/.test(msg) ? [advice] : [];
  });
  return texts.at(-1) ?? "";
}
