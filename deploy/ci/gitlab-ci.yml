# Keeps a cluster in line with the directory `fleet`. Copy these jobs to .gitlab-ci.yml.
# They need a runner with the tag `ampora` that has the program and reaches the admin listener, the variable AMPORA_URL, and the
# masked variable AMPORA_TOKEN.
plan:
  stage: test
  tags: [ampora]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
      changes: ["fleet/**/*"]
  script:
    - ampora apply -f fleet --prune --max-affected 500 --dry-run

apply:
  stage: deploy
  tags: [ampora]
  environment: production
  # One job at a time.
  resource_group: ampora
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      changes: ["fleet/**/*"]
  script:
    - ampora apply -f fleet --prune --max-affected 500 --comment "$CI_COMMIT_SHA"
