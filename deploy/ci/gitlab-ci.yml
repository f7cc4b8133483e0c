# Keeps a cluster in line with the directory `fleet`. Copy these jobs to .gitlab-ci.yml.
# They need a runner with the tag `ampora` that has the program and reaches the admin listener, and the variable AMPORA_URL. They need
# no secret: each job presents its own JWT. An administrator gives the jobs their roles, with your GitLab and the ID of your project:
#
#   ampora admin role-bindings put review --role viewer --issuer https://gitlab.com --audience "$AMPORA_URL" \
#     --claim project_id=4711
#   ampora admin role-bindings put deploy --role operator --issuer https://gitlab.com --audience "$AMPORA_URL" \
#     --claim project_id=4711 --claim ref_path=refs/heads/main --claim ref_protected=true --claim pipeline_source=push

# Runs the samples in fleet/tests through the configurations. It needs `otelcol-contrib`, and no server.
test:
  stage: test
  tags: [ampora]
  rules:
    - changes: ["fleet/**/*"]
      exists: ["fleet/tests/**/*.jsonl"]
  script:
    - ampora configs test fleet --junit fleet-tests.xml
  artifacts:
    when: always
    reports:
      junit: fleet-tests.xml

preview:
  stage: test
  tags: [ampora]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
      changes: ["fleet/**/*"]
  id_tokens:
    AMPORA_TOKEN:
      aud: $AMPORA_URL
  script:
    - set -o pipefail
    - ampora apply -f fleet --source fleet --prune --max-affected 500 --dry-run | tee fleet-diff.txt
  # The merge request links to the diff.
  artifacts:
    expose_as: Changes to the fleet
    paths: [fleet-diff.txt]

apply:
  stage: deploy
  tags: [ampora]
  environment: production
  # One job at a time.
  resource_group: ampora
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      changes: ["fleet/**/*"]
  id_tokens:
    AMPORA_TOKEN:
      aud: $AMPORA_URL
  script:
    # The job fails if a rollout does. Its JWT lasts until its timeout, which must outlast your plans.
    - ampora apply -f fleet --source fleet --commit "$CI_COMMIT_SHA" --prune --max-affected 500 --watch
