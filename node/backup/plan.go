package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/node/remote"
	"github.com/nodedb/nodedb/query/httpapi"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// plan names the targets, and gives the statements to run before and after their rows are written. It changes nothing.
//
// Until the end a new table has a comment by which the same restore knows it again, and a grace in which nothing is purged: one replica's deletion has to be there when
// another's older row comes.
func (r *restoring) plan(ctx context.Context) (before, after []string, err error) {
	keyspace, name, _ := strings.Cut(r.as, ".")
	if name != "" && len(r.tables) > 1 || keyspace != "" && r.tables[0].Keyspace != r.tables[len(r.tables)-1].Keyspace {
		return nil, nil, errors.New("--as KEYSPACE is for the tables of one keyspace, --as KEYSPACE.TABLE for one table: name them")
	}
	live, err := remote.Get[httpapi.Schema](ctx, r.node, "/v1/schema")
	if err != nil {
		return nil, nil, err
	}
	comments := map[string]string{}
	for _, ks := range live.Keyspaces {
		comments[ks.Name] = ""
		for _, t := range ks.Tables {
			comments[ks.Name+"."+t.Name] = t.Comment
		}
	}
	r.targets = map[*schema.Table]*target{}
	r.files = map[*schema.Table]bool{}
	var last []string
	for i, from := range r.tables {
		to := &target{*from}
		to.Keyspace, to.Name = cmp.Or(keyspace, from.Keyspace), cmp.Or(name, from.Name)
		to.Options.Comment, to.Options.GCGraceSeconds = fmt.Sprintf("incomplete: being restored from %s.%s of backup %s", from.Keyspace, from.Name, r.ID), math.MaxInt32
		r.targets[from] = to
		if _, exists := comments[to.Keyspace]; i == 0 || from.Keyspace != r.tables[i-1].Keyspace {
			before = append(before, r.keyspace(*r.state.Catalog.Keyspaces[from.Keyspace], to.Keyspace, exists)...)
		}
		if from.Options.Memory {
			r.notes = append(r.notes, fmt.Sprintf("%s.%s is kept in memory: no backup has its rows.", to.Keyspace, to.Name))
		}
		switch comment, exists := comments[to.Keyspace+"."+to.Name]; {
		case !exists:
			before = append(before, to.Create(false))
		case comment == to.Options.Comment:
		case !r.merge:
			return nil, nil, fmt.Errorf("%s.%s exists: restore beside it by --as, drop it first, or say --merge, by which its newer writes and deletions stay", to.Keyspace, to.Name)
		default:
			if err := to.write(ctx, r.node, to.appendLayout(nil)); err != nil {
				return nil, nil, err
			}
			continue
		}
		r.files[from] = true
		after = append(after, to.indexes(from)...)
		last = append(last, fmt.Sprintf("ALTER TABLE %s.%s WITH comment = %s AND gc_grace_seconds = %d",
			types.QuoteName(to.Keyspace), types.QuoteName(to.Name), types.QuoteString(from.Options.Comment), from.Options.GCGraceSeconds))
	}
	return before, append(after, last...), nil
}

// unlessThere makes a CREATE statement one that may be repeated.
func unlessThere(what, create string) string {
	return strings.Replace(create, " "+what+" ", " "+what+" IF NOT EXISTS ", 1)
}

func (t *target) indexes(from *schema.Table) (statements []string) {
	for _, index := range from.Indexes {
		x := *index
		if t.Name != from.Name { // the name is the keyspace's to give
			x.Name = t.Name + "_" + strings.TrimPrefix(x.Name, from.Name+"_")
		}
		statements = append(statements, unlessThere("INDEX", x.Create(&t.Table)))
	}
	for _, view := range from.Views {
		v := view.Of(&t.Table)
		if t.Name != from.Name {
			v.Name = t.Name + "_" + strings.TrimPrefix(v.Name, from.Name+"_")
		}
		statements = append(statements, unlessThere("VIEW", v.Create(false)))
	}
	return statements
}

// keyspace gives the statements that make a keyspace, its types and its functions. One that exists keeps its replication.
func (r *restoring) keyspace(ks schema.Keyspace, name string, exists bool) (statements []string) {
	if ks.Name = name; !exists {
		if fit := r.replication(&ks); !maps.Equal(fit, ks.Options) {
			ks.Options = fit
			r.notes = append(r.notes, "The replication is fitted to this cluster: "+ks.Create())
		}
		statements = append(statements, ks.Create())
	}
	for _, t := range ks.TypesInOrder() {
		statements = append(statements, unlessThere("TYPE", ks.CreateType(t)))
	}
	for _, kind := range []string{"FUNCTION", "AGGREGATE"} {
		for _, f := range ks.Functions {
			if strings.EqualFold(f.Kind(), kind) {
				statements = append(statements, unlessThere(kind, f.Create(&ks)))
			}
		}
	}
	return statements
}

// replication asks for no more copies than there are nodes. Where none of the keyspace's datacenters is here, each gets as many as the largest had.
func (r *restoring) replication(ks *schema.Keyspace) map[string]string {
	nodes, all := map[string]int{}, 0
	for _, n := range r.ring.Nodes {
		if n.Tokens > 0 {
			nodes[n.DC]++
			all++
		}
	}
	was := ks.Replication.Datacenters
	if len(was) == 0 {
		return map[string]string{"replication_factor": strconv.Itoa(min(ks.Replication.Factor, all))}
	}
	same, others := map[string]string{}, map[string]string{}
	for dc, count := range nodes {
		if others[dc] = strconv.Itoa(min(slices.Max(slices.Collect(maps.Values(was))), count)); was[dc] > 0 {
			same[dc] = strconv.Itoa(min(was[dc], count))
		}
	}
	if len(same) > 0 {
		return same
	}
	return others
}
