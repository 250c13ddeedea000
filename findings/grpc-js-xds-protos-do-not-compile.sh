#!/usr/bin/env bash
# grpc-js-xds: the Envoy definitions that it ships do not compile with its own copy of validate.proto.
#
# Package:   @grpc/grpc-js-xds 1.14.1 and @bufbuild/buf 1.74.0 (npm), Node 20.20.2
# Behaviour: envoy/config/core/v3/protocol.proto, which Cluster and Listener import, sets the validation option ignore_empty.
#            The validate.proto in the same package has no such option. The package's own loader does not check options, but a
#            protobuf compiler does.
# Expected:  the four directories in deps/ compile together.
# Seen:      protocol.proto:143:70:cannot resolve message field name for `validate.StringRules`
# Remedy:    remove the option from that file before compiling. It does not affect the encoding.
#
# Ends with status 0 while this is so, with 1 once the definitions compile or fail in another way.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --prefix . @bufbuild/buf@1.74.0 @grpc/grpc-js@1.14.7 @grpc/grpc-js-xds@1.14.1
cd node_modules/@grpc/grpc-js-xds/deps
compile() {
  "$work/node_modules/.bin/buf" build --path envoy-api/envoy/config/cluster/v3/cluster.proto \
    --config '{"version":"v2","modules":[{"path":"envoy-api"},{"path":"googleapis"},{"path":"protoc-gen-validate"},{"path":"xds"}]}'
}
if compile 2>"$work/errors"; then exit 1; fi
cat "$work/errors"
grep -q 'protocol.proto:143:70:cannot resolve message field name for `validate.StringRules`' "$work/errors"
sed -i 's/ ignore_empty: true//' envoy-api/envoy/config/core/v3/protocol.proto
compile
echo "compiles without the option"
