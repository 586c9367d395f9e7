// Package snapshotmodel is a model of the snapshots that ../SNAPSHOTS.md describes. It has only tests, which run seeded
// random schedules in virtual time. The rules are written again here, so a change of the protocol must be made in both
// places. Start reading at model_test.go.
//
// The model has three replicas, each with all partitions. It leaves out range moves, schema changes, large transactions,
// global indexes and the dropping of markers.
package snapshotmodel
