# Keeps a cluster in line with the directory `fleet`. Copy this file to .github/workflows/ampora.yml.
# It needs a runner that has `ampora` and reaches the admin listener, the variable AMPORA_URL, and the secret AMPORA_TOKEN.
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
  plan:
    # Pull requests from forks get no secrets.
    if: github.event.pull_request.head.repo.full_name == github.repository
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v5
      - run: ampora apply -f fleet --prune --max-affected 500 --dry-run
        env:
          AMPORA_TOKEN: ${{ secrets.AMPORA_TOKEN }}

  apply:
    if: github.event_name == 'push'
    runs-on: self-hosted
    environment: production
    steps:
      - uses: actions/checkout@v5
      - run: ampora apply -f fleet --prune --max-affected 500 --comment "$GITHUB_SHA"
        env:
          AMPORA_TOKEN: ${{ secrets.AMPORA_TOKEN }}
