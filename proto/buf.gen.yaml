# `cd proto && npx buf generate` writes proto/gen; the tidy test checks that it is current.
version: v2
clean: true
plugins:
  - local: [node, ../node_modules/ts-proto/protoc-gen-ts_proto]
    out: gen
    opt:
      - outputServices=nice-grpc
      - outputServices=generic-definitions
      - outputJsonMethods=false
      - outputPartialMethods=true
      - useExactTypes=false
      - forceLong=bigint
      - oneof=unions-value
      - enumsAsLiterals=true
      - esModuleInterop=true
      - importSuffix=.ts
      - removeEnumPrefix=false
      - unrecognizedEnum=true
      - snakeToCamel=keys
  - local: [node, descriptors-plugin.mjs]
    out: gen
    strategy: all
