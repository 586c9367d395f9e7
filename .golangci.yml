version: "2"
# The usual set, on what is new: see .ci/lint.
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
linters:
  exclusions:
    rules:
      # S2 is part of stored chunks and of the protocol between nodes.
      - linters: [staticcheck]
        text: "SA1019: .*compress/s2"
