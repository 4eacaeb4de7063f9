#!/usr/bin/env bash
# Runs `switchyard diff` and sets the outputs of the action. A difference is no failure.
set -euo pipefail

folder=$(mktemp -d "$RUNNER_TEMP/switchyard-diff.XXXXXX")

# xargs knows quotes, but unlike a shell it expands and runs nothing.
if ! xargs printf '%s\0' <<<"$INPUT_DIFF" >"$folder/arguments"; then
  echo "::error::The input diff cannot be split into arguments: check its quotes."
  exit 1
fi
command=(switchyard diff -o markdown)
while IFS= read -r -d '' argument; do
  command+=("$argument")
done <"$folder/arguments"

# The output quotes manifests. The runner would obey a line of them that looks like one of its commands.
resume=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
echo "::stop-commands::$resume"
exit_code=0
"${command[@]}" 2>&1 >"$folder/diff.md" </dev/null || exit_code=$?
cat "$folder/diff.md"
printf '\n::%s::\n' "$resume"

printf 'file=%s\nexit-code=%s\n' "$folder/diff.md" "$exit_code" >>"$GITHUB_OUTPUT"
# shellcheck disable=SC2016
digest=$(sed -n '/^To do exactly this or nothing, add `--digest \([0-9a-f.-]*\)`\.$/{s//\1/p;q;}' "$folder/diff.md")
if [ "$exit_code" -le 1 ]; then
  echo "digest=$digest" >>"$GITHUB_OUTPUT"
fi
case $exit_code in
  0) echo changed=false >>"$GITHUB_OUTPUT" ;;
  1) echo changed=true >>"$GITHUB_OUTPUT" ;;
  *) echo "::error::switchyard diff has ended with exit code $exit_code."; exit "$exit_code" ;;
esac
