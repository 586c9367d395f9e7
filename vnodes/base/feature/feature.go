// Package feature lists what a node may do only once the cluster version says that all members understand it.
// Start reading at Feature.
package feature

// Feature is a format or a behaviour that older releases lack. Its value is the first protocol version that has it.
type Feature byte

// In reports whether a cluster of this version has the feature.
func (f Feature) In(version byte) bool { return version >= byte(f) }

// What the previous release lacks. RPC verbs, kinds of metadata entry and schema changes wait by themselves, and need a
// line only if code asks first.
const (
	PagePositions   Feature = 20 // the paging states of SQL have a position
	PastColumnMarks Feature = 20 // paging states of AS OF that notice other columns for gocql 1.x
	InputMarks      Feature = 20 // a view of release 0.6.0 keeps its meaning in any database
	SealedStates    Feature = 20 // paging states are encrypted for roles that may not see their keys
	Logout          Feature = 20 // tokens have numbers, by which a logout ends them
	ShownLogs       Feature = 20 // a log that served only recovery records when cdc was set
	CounterNumbers  Feature = 20 // equal numbers name one partition of a schema's counters
	EqualRows       Feature = 20 // reads with storeapi.ReadSpec.Equal
)

// What decides the meaning of stored entries of the metadata log, and of backups. These stay for good.
const (
	ReplacingAllReplicas Feature = 10 // a move may replace every node that has tokens
	Absences             Feature = 17 // the end of a move names the members that were down
	Meanings07           Feature = 17 // databases read texts as PostgreSQL does
	Compatibility        Feature = 18 // a database records that it is from release 0.6.0
)
