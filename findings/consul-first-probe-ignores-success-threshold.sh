#!/usr/bin/env bash
# Consul: a new check passes after its first successful probe, whatever SuccessBeforePassing says.
#
# Package:   conda-forge consul 1.7.3
# Expected:  a check with SuccessBeforePassing 1000 and an interval of 1 s stays critical for 1,000 s.
# Seen:      registered: critical, within 30 s: passing
# Remedy:    do not use the threshold to warm up a new instance; let its health endpoint fail until it is ready.
#
# Needs micromamba and curl. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
pid=
trap '[[ -z $pid ]] || kill "$pid"; wait; rm -rf "$directory"' EXIT
cd "$directory"
url=http://127.0.0.1:23850/v1

micromamba create --yes --quiet --prefix "$directory/env" --override-channels --channel conda-forge consul=1.7.3 >&2
env/bin/consul agent -dev -bind 127.0.0.1 -http-port 23850 -server-port 23851 -serf-lan-port 23852 -serf-wan-port -1 \
  -dns-port -1 -grpc-port -1 -hcl 'disable_update_check = true' >log 2>&1 &
pid=$!
curl -sf --retry 30 --retry-delay 1 --retry-all-errors "$url/agent/self" >/dev/null

# The first probe comes after a random share of the interval, so the initial status is read from a check with a long one.
register() {
  curl -sf -X PUT "$url/agent/service/register" \
    -d '{"Name":"'"$1"'","Check":{"TCP":"127.0.0.1:23850","Interval":"'"$2"'","SuccessBeforePassing":1000}}'
}
status() { curl -s "$url/agent/health/service/name/$1?format=text"; }
register slow 1000h
register fast 1s
for _ in {1..30}; do [[ $(status fast) == passing ]] && break; sleep 1; done
seen="registered: $(status slow), within 30 s: $(status fast)"
echo "$seen"
[[ $seen == "registered: critical, within 30 s: passing" ]]
