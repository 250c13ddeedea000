import assert from "node:assert/strict";
import { test } from "node:test";
import { argValue, argValues, hasFlag, replayScript, type TestCommand } from "./datadriven.ts";

const story = `# A comment stays.
add to=5
1
2
----
8

list of=(a, b) loud
----
A
B

gap
----
----
one

two
----
----

silent
----
`;

function run(command: TestCommand): string {
  switch (command.name) {
    case "add":
      return String(
        command.input.split("\n").reduce((sum, line) => sum + Number(line), Number(argValue(command, "to"))),
      );
    case "list": {
      const words = argValues(command, "of") ?? [];
      return words.map((word) => (hasFlag(command, "loud") ? word.toUpperCase() : word)).join("\n");
    }
    case "gap":
      return "one\n\ntwo\n";
    default:
      return "";
  }
}

test("a script with correct outputs passes and is unchanged by a rewrite", () => {
  assert.equal(replayScript(story, "story", run, false), story);
  assert.equal(replayScript(story, "story", run, true), story);
});

test("a wrong output fails with its location, and a rewrite corrects it", () => {
  const wrong = story.replace("8", "9").replace("one", "eins");
  assert.throws(() => replayScript(wrong, "story", run, false), /story:2: add to=5/);
  assert.equal(replayScript(wrong, "story", run, true), story);
});

test("a command without a separator or a required argument is rejected", () => {
  assert.throws(() => replayScript("add to=5\n1\n", "story", run, false), /story:1: no ---- follows/);
  assert.throws(() => replayScript("add\n1\n----\n1\n", "story", run, false), /story:1/);
});
