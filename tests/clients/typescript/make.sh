#!/bin/sh
# Builds `out/client.js` for Node and `out/page.js` for index.html, in this folder.
set -eu
root=${ROOT:-../../..}
npm ci --ignore-scripts --no-audit --no-fund
"${BUF:-buf}" generate "$root" --path "$root/proto/switchyard"
node_modules/.bin/tsc
node_modules/.bin/esbuild out/browser.js --bundle --outfile=out/page.js --log-level=warning
