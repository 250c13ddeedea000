#!/usr/bin/env bash
# pg: creating a pool makes `key` non-enumerable in the caller's own `ssl` object.
#
# Package:   pg 8.23.1 (npm), Node 20.20.2
# Behaviour: the pool copies its options shallowly, and then hides `ssl.key` from logs. Afterwards, a copy of the caller's object
#            has no key, and two objects with different keys are deeply equal.
# Expected:  the caller's options are unchanged, as they are for `password`.
# Seen:      properties of ssl: cert
#            different keys are equal: true
# Remedy:    pass a copy: `ssl: { ...ssl }`.
#
# Ends with status 0 while this is so, with 1 once pg does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . pg@8.23.1
cat >main.mjs <<'JS'
import { isDeepStrictEqual } from "node:util";
import pg from "pg";

const [before, after] = ["old", "new"].map((key) => ({ cert: "cert", key }));
for (const ssl of [before, after]) new pg.Pool({ ssl });
const isEqual = isDeepStrictEqual(before, after);
console.log(`properties of ssl: ${Object.keys(before)}\ndifferent keys are equal: ${isEqual}`);
process.exit(isEqual ? 0 : 1);
JS
node main.mjs
