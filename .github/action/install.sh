#!/usr/bin/env bash
# Installs the command for the later steps of the job.
set -euo pipefail

url=${INPUT_RELEASES_URL:-${ACTION_REPOSITORY:+$GITHUB_SERVER_URL/$ACTION_REPOSITORY/releases}}
if [ -z "$url" ]; then
  echo "::error::An action that is used by its path does not know its releases: set releases-url, or install: false."
  exit 1
fi
# Whoever pins the action to a release of Switchyard gets the command of that release.
if [[ $ACTION_REF == v[0-9]*.[0-9]*.[0-9]* ]]; then
  own_version=$ACTION_REF
elif [[ $ACTION_REF =~ ^[0-9a-f]{40}$ ]]; then
  own_version=$(sed -n '/^\[workspace\.package\]/,/^version = /s/^version = "\(.*\)"$/\1/p' "$GITHUB_ACTION_PATH/Cargo.toml")
else
  own_version=latest
fi

folder=$RUNNER_TEMP/switchyard-bin
PATH=$folder:$PATH sh "$GITHUB_ACTION_PATH/install.sh" --url "$url" --version "${INPUT_VERSION:-$own_version}" --dir "$folder"
echo "$folder" >>"$GITHUB_PATH"
