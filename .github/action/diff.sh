#!/usr/bin/env bash
# Runs `switchyard diff` and sets the outputs of the action. A difference is no failure.
set -euo pipefail

folder=$(mktemp -d "$RUNNER_TEMP/switchyard-diff.XXXXXX")

# xargs knows quotes, but unlike a shell it expands and runs nothing.
if ! xargs printf '%s\0' <<<"$INPUT_DIFF" >"$folder/arguments"; then
  echo "::error::The input diff cannot be split into arguments: check its quotes."
  exit 1
fi
arguments=()
while IFS= read -r -d '' argument; do
  arguments+=("$argument")
done <"$folder/arguments"

# The other steps of the job run in the workspace, so a relative path is meant from there, and not from working-directory.
if [ -n "${KUBECONFIG:-}" ] && [ -n "${GITHUB_WORKSPACE:-}" ]; then
  IFS=: read -r -a paths <<<"$KUBECONFIG"
  KUBECONFIG=''
  for path in "${paths[@]}"; do
    [[ -z $path || $path == /* || -e $path ]] || path=$GITHUB_WORKSPACE/$path
    KUBECONFIG+=${KUBECONFIG:+:}$path
  done
fi

# The output quotes manifests. The runner would obey a line of them that looks like one of its commands.
resume=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
echo "::stop-commands::$resume"
exit_code=0
switchyard diff -o markdown "${arguments[@]}" 2>&1 >"$folder/diff.md" </dev/null || exit_code=$?
cat "$folder/diff.md"
# The Markdown is cut to the size of a comment.
if grep -q 'not shown' "$folder/diff.md"; then
  printf '\nThe text output, from a second comparison:\n'
  switchyard diff "${arguments[@]}" 2>&1 </dev/null || true
fi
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
