# Keeps a cluster in line with the directory `fleet`. Copy this file to .github/workflows/ampora.yml.
# It needs a runner that has `ampora`, curl and jq, and reaches the admin listener, and the variable AMPORA_URL. It needs no secret: each job
# presents its own JWT. An administrator gives the jobs their roles, with the ID of your repository (`gh api repos/OWNER/NAME --jq .id`):
#
#   ampora admin role-bindings put review --role viewer --issuer https://token.actions.githubusercontent.com --audience "$AMPORA_URL" \
#     --claim repository_id=4711
#   ampora admin role-bindings put deploy --role operator --issuer https://token.actions.githubusercontent.com --audience "$AMPORA_URL" \
#     --claim repository_id=4711 --claim ref=refs/heads/main --claim environment=production
name: ampora

on:
  pull_request:
    paths: ["fleet/**"]
  push:
    branches: [main]
    paths: ["fleet/**"]

permissions:
  contents: read
  id-token: write

# One run at a time for each branch. A running one is not cancelled.
concurrency: ampora-${{ github.ref }}

env:
  AMPORA_URL: ${{ vars.AMPORA_URL }}

jobs:
  test:
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v5
      # This step needs `otelcol-contrib`, and no server.
      - name: Run the samples in fleet/tests through the configurations
        if: hashFiles('fleet/tests/**/*.jsonl') != ''
        run: ampora configs test fleet

  preview:
    # Pull requests from forks get no JWT.
    if: github.event.pull_request.head.repo.full_name == github.repository
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v5
      - id: jwt
        uses: actions/github-script@v8
        with:
          script: return core.getIDToken(process.env.AMPORA_URL)
          result-encoding: string
      - name: Show the diff in the summary of the run
        # With an explicit shell, a failure inside a pipe fails the step.
        shell: bash
        run: |
          echo '```diff' >> "$GITHUB_STEP_SUMMARY"
          ampora apply -f fleet --source fleet --prune --max-affected 500 --dry-run | tee -a "$GITHUB_STEP_SUMMARY"
        env:
          AMPORA_TOKEN: ${{ steps.jwt.outputs.result }}

  apply:
    if: github.event_name == 'push'
    needs: test
    runs-on: self-hosted
    environment: production
    steps:
      - uses: actions/checkout@v5
      - name: Apply, and fail if a rollout does
        shell: bash
        # A JWT lasts five minutes, so the job follows a long rollout with several. `timeout` exits with 124.
        run: |
          status=124
          while [ "$status" -eq 124 ]; do
            AMPORA_TOKEN="$(curl -fsS --oauth2-bearer "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" \
              "$ACTIONS_ID_TOKEN_REQUEST_URL&audience=$AMPORA_URL" | jq -r .value)"
            export AMPORA_TOKEN
            status=0
            timeout 240 ampora apply -f fleet --source fleet --commit "$GITHUB_SHA" --prune --max-affected 500 --watch || status=$?
          done
          exit "$status"
