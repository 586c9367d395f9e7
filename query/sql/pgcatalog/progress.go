package pgcatalog

import (
	"cmp"
	"strings"

	"github.com/nodedb/nodedb/query/activity"
)

// The views of progress show this node's statements. Tables have no blocks, so blocks are percent.

func init() {
	fill("pg_stat_progress_create_index", "pid datid datname relid command phase blocks_total blocks_done tuples_total "+
		"tuples_done index_relid=0 lockers_total=0 lockers_done=0 current_locker_pid=0 partitions_total=0 partitions_done=0",
		func(r *reader, emit emit) {
			r.eachProgress(func(a *Activity, step *activity.Step, who []any) {
				if a.Kind == "CREATE INDEX" || a.Kind == "ALTER TABLE" {
					emit(append(who, a.Kind, cmp.Or(step.Phase, "initializing"), 100, step.Percent, step.RowsTotal, step.RowsDone)...)
				}
			})
		})
	fill("pg_stat_progress_copy", "pid datid datname relid command tuples_processed type=PIPE bytes_total=0 tuples_excluded=0",
		func(r *reader, emit emit) {
			r.eachProgress(func(a *Activity, step *activity.Step, who []any) {
				if strings.HasPrefix(a.Kind, "COPY") {
					emit(append(who, "COPY FROM", step.RowsDone)...)
				}
			})
		})
}

// eachProgress visits the long statements that pg_stat_activity shows, with their pid, datid, datname and relid.
func (r *reader) eachProgress(visit func(a *Activity, step *activity.Step, who []any)) {
	for _, a := range r.host.Activity() {
		if len(a.Tables) == 0 || !r.mayRead("system_views", "sql_queries") && a.Role != r.me().Name {
			continue
		}
		var table any
		for rel := range r.ofKind("r") {
			if rel.table != nil && rel.table.Keyspace == a.Tables[0].Keyspace && rel.table.Name == a.Tables[0].Name {
				table = rel.oid
			}
		}
		session := a.Session.Clone()
		pid, database := choose[any](session.PID != 0, int(session.PID), nil), r.databaseOIDs[session.OwnDatabase()]
		visit(&a, cmp.Or(a.Progress, &activity.Step{}), []any{pid, cmp.Or(database, databaseOID), session.Database, table})
	}
}
