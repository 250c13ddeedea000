# Builds and checks the files of a release, and keeps them as workflow artifacts. It publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    # Naming the shell enables pipefail.
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag equals the version
        id: version
        run: |
          version=$(node -p 'require("./package.json").version')
          if [[ $GITHUB_REF_TYPE == tag && $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::failed to release $GITHUB_REF_NAME: package.json has the version $version; tag it v$version"
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"

  executable:
    needs: version
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x64, runner: ubuntu-24.04 }
          - { platform: linux-arm64, runner: ubuntu-24.04-arm }
          - { platform: darwin-arm64, runner: macos-15 }
    env:
      FILE: quorate-${{ needs.version.outputs.version }}-${{ matrix.platform }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          # Other workflows can write to the cache.
          package-manager-cache: false
      - name: Build
        run: npm run executable -- "$RUNNER_TEMP/release"
      - name: Smoke test
        run: scripts/smoke-test "$RUNNER_TEMP/release/$FILE"
      - uses: actions/upload-artifact@v4
        with:
          name: executable-${{ matrix.platform }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error

  packages:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
      - name: npm packages
        run: |
          mkdir "$RUNNER_TEMP/release"
          npm run pack:client
          mv "dist/quorate-client-$VERSION.tgz" "$RUNNER_TEMP/release"
          npm pack --silent --pack-destination "$RUNNER_TEMP/release"
          npm install --prefix "$RUNNER_TEMP/installed" "$RUNNER_TEMP"/release/*.tgz
          scripts/smoke-test "$RUNNER_TEMP/installed/node_modules/.bin/quorate"
          npm run tool -- package installed
      - name: Container image
        run: |
          docker build -f server/deploy/Dockerfile -t "quorate:$VERSION" .
          docker run --rm -v "$PWD/scripts/smoke-test:/smoke-test:ro" --entrypoint /smoke-test "quorate:$VERSION" quorate
          docker save "quorate:$VERSION" | gzip >"$RUNNER_TEMP/release/quorate-image-$VERSION-linux-x64.tar.gz"
      - name: Helm chart
        run: |
          PATH=$(PATH=$RUNNER_TEMP/bin:$PATH scripts/get-program helm):$PATH
          helm lint server/deploy/helm/quorate --set image.repository=quorate,tls.existingSecret=ca
          helm package server/deploy/helm/quorate --destination "$RUNNER_TEMP/chart"
          # Helm gives the chart the same file name as the npm package has.
          mv "$RUNNER_TEMP/chart/quorate-$VERSION.tgz" "$RUNNER_TEMP/release/quorate-chart-$VERSION.tgz"
          helm template "$RUNNER_TEMP/release/quorate-chart-$VERSION.tgz" --set image.repository=quorate >/dev/null
      - name: Checksums
        working-directory: ${{ runner.temp }}/release
        run: for file in *; do sha256sum "$file" >"$file.sha256"; done
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: ${{ runner.temp }}/release
          if-no-files-found: error
