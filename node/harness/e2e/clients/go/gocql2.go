//go:build gocql2

package main

import gocql "github.com/apache/cassandra-gocql-driver/v2"

// These names let gocql.go serve both major versions.
type (
	cqlSession  = gocql.Session
	cqlIter     = gocql.Iter
	cqlUUID     = gocql.UUID
	cqlDuration = gocql.Duration
)

const logged, unlogged = gocql.LoggedBatch, gocql.UnloggedBatch

var newCluster, parseUUID, onlyHosts = gocql.NewCluster, gocql.ParseUUID, gocql.WhiteListHostFilter
