#!/bin/sh
# Builds `client` in this folder, and the example for Meshery as `meshery`.
set -eu
go mod edit -replace "switchyard.dev/switchyard=${ROOT:-../../..}/clients/go"
go build -trimpath -buildvcs=false -o client .
go build -trimpath -buildvcs=false -o meshery switchyard.dev/switchyard/examples/meshery
