#!/usr/bin/env bash
# A client keeps sending its auth token with reads after auth is disabled.
#
# Guess: tokens are ignored while auth is disabled.
# Seen:  that holds from etcd 3.5.10 on. 3.5.9 answers "etcdserver: invalid auth token", and serves the same request without one.
#
#   3.5.9: 401 with the token, 200 without
#   3.5.10: 200 with the token, 200 without
#
# Needs Go and curl. Fails if the output changes.
set -euo pipefail
folder=$(mktemp -d)
pid=
trap '[[ -z $pid ]] || kill "$pid"; wait; rm -rf "$folder"' EXIT
url=http://127.0.0.1:23879

post() { curl -sf "$url/v3/$1" -d "$2"; }
status_of_read() { curl -s -o /dev/null -w '%{http_code}' "$url/v3/kv/range" -d '{"key":"YQ=="}' "$@"; }

try() {
  local version=$1 expected=$2 token seen
  mkdir "$folder/$version" && cd "$folder/$version"
  printf 'module finding\ngo 1.21\nrequire go.etcd.io/etcd/server/v3 v%s\n' "$version" >go.mod
  printf 'package main\nimport ("os"; "go.etcd.io/etcd/server/v3/etcdmain")\nfunc main() { etcdmain.Main(os.Args) }\n' >main.go
  go build -mod=mod -o etcd .
  ./etcd --listen-client-urls $url --advertise-client-urls $url --listen-peer-urls http://127.0.0.1:23880 2>log &
  pid=$!
  curl -sf --retry 30 --retry-delay 1 --retry-all-errors "$url/health" >/dev/null
  {
    post auth/user/add '{"name":"root","password":"secret"}'
    post auth/user/grant '{"user":"root","role":"root"}'
    post auth/enable '{}'
  } >/dev/null
  token=$(post auth/authenticate '{"name":"root","password":"secret"}' | sed -E 's/.*"token":"([^"]+)".*/\1/')
  curl -sf "$url/v3/auth/disable" -d '{}' -H "Authorization: $token" >/dev/null
  seen="$(status_of_read -H "Authorization: $token") with the token, $(status_of_read) without"
  echo "$version: $seen"
  [[ $seen == "$expected" ]]
  kill "$pid" && wait
  pid=
}

try 3.5.9 "401 with the token, 200 without"
try 3.5.10 "200 with the token, 200 without"
