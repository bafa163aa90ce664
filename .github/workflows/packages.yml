# Builds the packages of a version tag, and attaches them and their checksums to the run. It publishes no release.
name: Packages

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: diff <(echo "${GITHUB_REF_NAME#v}") cmd/bucket-relay/VERSION
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # the packages must not depend on an earlier run
      - run: make packages
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: |
            dist/bucket-relay[-_]*
            dist/SHA256SUMS
          if-no-files-found: error
