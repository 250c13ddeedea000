#!/usr/bin/env bash
# A store whose rows have all been removed is copied with backup(path, true).
#
# Guess: the second argument, `compact` in the type declarations of both versions, leaves out free pages.
# Seen:  lmdb 3.5.6 does that. lmdb 2.9.4 accepts the argument and copies the free pages too.
#
#   2.9.4: source 16 MiB, copy 16 MiB
#   3.5.6: source 16 MiB, copy 0 MiB
#
# Needs Node.js and npm. Fails if the output changes.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

check() {
  mkdir -p "$dir/$1/copy" && cd "$dir/$1"
  npm install --silent --prefix . "lmdb@$1"
  seen=$(node --input-type=module <<'JS'
import { statSync } from "node:fs";
import { open } from "lmdb";
const db = open({ path: "source", encoding: "binary", pageSize: 4096, overlappingSync: false });
db.transactionSync(() => {
  for (let i = 0; i < 4096; i++) db.putSync(i, Buffer.alloc(3000));
});
db.clearSync();
await db.backup("copy", true);
await db.close();
const size = (name) => `${name} ${Math.round(statSync(`${name}/data.mdb`).size / 2 ** 20)} MiB`;
console.log(`${size("source")}, ${size("copy")}`);
JS
  )
  echo "$1: $seen"
  [[ $seen == "$2" ]]
}

check 2.9.4 "source 16 MiB, copy 16 MiB"
check 3.5.6 "source 16 MiB, copy 0 MiB"
