name: Switchyard
description: Installs the switchyard command, and can keep its diff current in one comment of a pull request.

inputs:
  diff:
    description: >-
      Arguments of `switchyard diff`, such as `web -n shop -f manifests/`. Quotes keep words together, and nothing is expanded.
      Without them, the command is only installed.
    default: ""
  key:
    description: >-
      Tells the comments of one pull request apart. The default is the deployment's name, if `diff` begins with it. Set it for a
      project, and if a deployment is compared in several environments.
    default: ""
  comment:
    description: With false, the diff is only in the log and the summary of the job.
    default: "true"
  token:
    description: Token for the comment. It needs the permission `pull-requests` with `write`.
    default: ${{ github.token }}
  working-directory:
    description: Folder in which the diff runs.
    default: .
  install:
    description: With false, the command on PATH is used, as in Switchyard's own image.
    default: "true"
  version:
    description: >-
      Version to install, or `latest`. The default is the action's own if it is pinned to a whole version or a commit, and else the latest.
    default: ""
  releases-url:
    description: Page of the releases to install from. The default is that of the action's own repository.
    default: ""

outputs:
  changed:
    description: "`true` if something would change, `false` if not, and empty if the diff has failed."
    value: ${{ steps.diff.outputs.changed }}
  digest:
    description: Value for `switchyard deploy --digest`, which then does exactly what the diff has shown, or nothing. Empty if there is none.
    value: ${{ steps.diff.outputs.digest }}
  exit-code:
    description: Exit code of `switchyard diff`. All but 0 and 1 fail the step.
    value: ${{ steps.diff.outputs.exit-code }}
  file:
    description: Path of a file with the diff as Markdown.
    value: ${{ steps.diff.outputs.file }}

# Inputs reach the scripts as variables. Within `run`, they would be read as code.
runs:
  using: composite
  steps:
    - name: Install switchyard
      if: inputs.install != 'false'
      shell: bash
      env:
        INPUT_VERSION: ${{ inputs.version }}
        INPUT_RELEASES_URL: ${{ inputs.releases-url }}
        # The runner's own variables for these two are empty while a step with `run` executes.
        ACTION_REPOSITORY: ${{ github.action_repository }}
        ACTION_REF: ${{ github.action_ref }}
      run: bash "$GITHUB_ACTION_PATH/.github/action/install.sh"
    - name: Run switchyard diff
      id: diff
      if: inputs.diff != ''
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        INPUT_DIFF: ${{ inputs.diff }}
      run: bash "$GITHUB_ACTION_PATH/.github/action/diff.sh"
    # Also after a failure, or the comment would go on showing the diff of an earlier commit.
    - name: Report the diff
      if: ${{ !cancelled() && inputs.diff != '' }}
      shell: bash
      env:
        INPUT_DIFF: ${{ inputs.diff }}
        INPUT_KEY: ${{ inputs.key }}
        INPUT_COMMENT: ${{ inputs.comment }}
        INPUT_TOKEN: ${{ inputs.token }}
        DIFF_FILE: ${{ steps.diff.outputs.file }}
        DIFF_EXIT_CODE: ${{ steps.diff.outputs.exit-code }}
        PULL_REQUEST: ${{ github.event.pull_request.number }}
        HEAD_COMMIT: ${{ github.event.pull_request.head.sha }}
      run: bash "$GITHUB_ACTION_PATH/.github/action/report.sh"
