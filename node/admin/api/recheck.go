package api

import "github.com/nodedb/nodedb/node/host/doctor"

// Recheck is the state of a node's indexes and constraints after a loss of writes.
type Recheck = doctor.Recheck
