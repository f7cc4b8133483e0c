# Keeps a cluster in line with the directory `fleet`. Copy these jobs to .gitlab-ci.yml.
# They need a runner with the tag `ampora` that has the program and reaches the admin listener, the variable AMPORA_URL, and the
# masked variables AMPORA_VIEWER_TOKEN and AMPORA_OPERATOR_TOKEN. Protect the latter, so that a merge request cannot change the fleet.
preview:
  stage: test
  tags: [ampora]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
      changes: ["fleet/**/*"]
  variables:
    AMPORA_TOKEN: $AMPORA_VIEWER_TOKEN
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
  variables:
    AMPORA_TOKEN: $AMPORA_OPERATOR_TOKEN
  script:
    - ampora apply -f fleet --prune --max-affected 500 --comment "$CI_COMMIT_SHA"
