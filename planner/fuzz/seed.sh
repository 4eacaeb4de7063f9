#!/usr/bin/env bash
# Fills the corpus of each target from the designs of the planner's tests, and takes the versions of the main workspace.
set -euo pipefail
cd "$(dirname "$0")"
cp ../../Cargo.lock .
designs=../tests/designs
mkdir -p corpus/{json,block_yaml,references,archives}

cp "$designs"/*.json corpus/json
printf '%s' '{"a":[-1.5e+3,true,null,"\ud83d\ude00\n"],"b":{}}' >corpus/json/values
cp "$designs"/*.yaml corpus/block_yaml
printf 'a: |\n  b\nc:\n- - "d"\n  - e: {}\r\n# f\n' >corpus/block_yaml/styles
printf 'a: b\n  c\nd: "e\\n\\\n  f\n\n  g"\nh: >-\n  i\n  j\n' >corpus/block_yaml/lines
cp "$designs"/* corpus/references
printf '%s' '$(#ref.components.0.displayName)' >corpus/references/path
printf '%s' 'x $(#ref.vars.[a.b]) $(#use y)' >corpus/references/brackets

cp "$designs"/current.yaml corpus/archives
iconv -f UTF-8 -t UTF-16 "$designs"/current.yaml >corpus/archives/utf16
image=$(mktemp -d)
trap 'rm -r "$image"' EXIT
mkdir -p "$image/blobs/sha256"
tar -b1 -cf corpus/archives/plain -C "$designs" one-line.json one-object.yaml
gzip -c corpus/archives/plain | tee corpus/archives/compressed >"$image/blobs/sha256/b"
echo '[{"Layers":["blobs/sha256/b"]}]' >"$image/manifest.json"
echo '{"manifests":[{"digest":"sha256:a"}]}' >"$image/index.json"
echo '{"layers":[{"digest":"sha256:b"}]}' >"$image/blobs/sha256/a"
echo '{}' >"$image/oci-layout"
tar -b1 -cf corpus/archives/docker -C "$image" manifest.json blobs/sha256/b
tar -b1 -cf corpus/archives/oci -C "$image" oci-layout index.json blobs
