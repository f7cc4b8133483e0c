# Keeps a cluster in line with the directory `fleet`. Copy this file to .github/workflows/ampora.yml.
# It needs a runner that has `ampora` and reaches the admin listener, the variable AMPORA_URL, and two secrets:
# AMPORA_VIEWER_TOKEN in the repository, and AMPORA_OPERATOR_TOKEN in the environment `production`. Restrict that environment to
# the branch `main`, so that a pull request cannot change the fleet.
name: ampora

on:
  pull_request:
    paths: ["fleet/**"]
  push:
    branches: [main]
    paths: ["fleet/**"]

permissions:
  contents: read

# One run at a time for each branch. A running one is not cancelled.
concurrency: ampora-${{ github.ref }}

env:
  AMPORA_URL: ${{ vars.AMPORA_URL }}

jobs:
  preview:
    # Pull requests from forks get no secrets.
    if: github.event.pull_request.head.repo.full_name == github.repository
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v5
      - run: ampora apply -f fleet --prune --max-affected 500 --dry-run
        env:
          AMPORA_TOKEN: ${{ secrets.AMPORA_VIEWER_TOKEN }}

  apply:
    if: github.event_name == 'push'
    runs-on: self-hosted
    environment: production
    steps:
      - uses: actions/checkout@v5
      - run: ampora apply -f fleet --prune --max-affected 500 --comment "$GITHUB_SHA"
        env:
          AMPORA_TOKEN: ${{ secrets.AMPORA_OPERATOR_TOKEN }}
