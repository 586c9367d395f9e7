version: "2"
# The usual set, on what is new: see .ci/lint.
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
