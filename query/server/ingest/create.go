package ingest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The schema is changed by ordinary statements of the sender's session, so permissions, guardrails and the audit log
// apply. They all have IF NOT EXISTS: of nodes that race, one wins, and the others check their points against its result.

// defaultReplicas is the replication factor of a new keyspace in each datacenter that has so many nodes.
const defaultReplicas = 3

func (s *Service) run(ctx context.Context, session *query.Session, statement string) error {
	_, err := s.engine.Query(ctx, session, statement, &query.Params{Timestamp: query.NoTimestamp})
	return unplaced(err)
}

// change runs a statement for a table. Once one of the request's statements was refused, those that the session may not
// run, or that are malformed, no longer get an audit event each.
func (t *Table) change(format string, args ...any) error {
	w, statement := t.w, fmt.Sprintf(format, args...)
	if w.changeRefused {
		if err := w.service.engine.Allow(w.ctx, w.session, statement); err != nil {
			w.deny(t.name, err)
			return unplaced(err)
		}
	}
	err := w.service.run(w.ctx, w.session, statement)
	w.changeRefused = w.changeRefused || err != nil
	return err
}

func unplaced(err error) error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		if _, message, found := dberr.CutPosition(e.Message); found {
			return wire.Errorf(e.Code, "%s", message)
		}
	}
	return err
}

// CreateKeyspace creates a keyspace unless it exists.
func (s *Service) CreateKeyspace(ctx context.Context, session *query.Session, name string) error {
	if _, ok := s.exec.Catalog().Keyspace(name); ok {
		return nil
	}
	return s.run(ctx, session, s.keyspaceStatement(name))
}

func (s *Service) keyspaceStatement(name string) string { return KeyspaceStatement(s.exec, name) }

// KeyspaceStatement returns the statement that creates a keyspace for a protocol which can't choose its replication.
func KeyspaceStatement(x *exec.Executor, name string) string {
	nodes, replication := x.NodesByDatacenter(), "'class': 'NetworkTopologyStrategy'"
	for _, dc := range slices.Sorted(maps.Keys(nodes)) {
		replication += fmt.Sprintf(", %s: %d", types.QuoteString(dc), min(nodes[dc], defaultReplicas))
	}
	return fmt.Sprintf("CREATE KEYSPACE IF NOT EXISTS %s WITH replication = {%s}", types.QuoteName(name), replication)
}

// missing returns the definitions of the columns that the points need and a version of the table lacks.
func (t *Table) missing(table *schema.Table) (definitions []string) {
	seen := map[string]bool{}
	for _, s := range t.shapes {
		for i, name := range s.names {
			if s.points == 0 || seen[name] {
				continue
			}
			if table != nil {
				if _, ok := table.Column(name); ok {
					continue
				}
			}
			seen[name] = true
			definitions = append(definitions, types.QuoteName(name)+" "+typeName(s.columns[i]))
		}
	}
	return definitions
}

func (t *Table) newest() *schema.Table {
	table, _ := t.w.service.exec.Catalog().Table(t.w.target.Keyspace, t.name)
	return table
}

// create gives the table the columns that its points need, and creates it first if it does not exist.
func (t *Table) create() error {
	w, s := t.w, t.w.service
	if len(t.missing(t.newest())) == 0 {
		return nil
	}
	select { // many senders start at once, and need the same change
	case s.changing <- struct{}{}:
		defer func() { <-s.changing }()
	case <-w.ctx.Done():
		return wire.Errorf(wire.CodeServer, "the request ended while it waited to change the schema: %v", w.ctx.Err())
	}
	name := types.QuoteName(w.target.Keyspace) + "." + types.QuoteName(t.name)
	if t.newest() == nil {
		if err := t.createTable(name); err != nil {
			return err
		}
	}
	table := t.newest()
	if table == nil {
		return errSchemaChanged
	}
	if l, err := layoutOf(table); err != nil || !l.equal(&t.layout) {
		return errSchemaChanged
	}
	if columns := t.missing(table); len(columns) > 0 {
		return t.change("ALTER TABLE %s ADD IF NOT EXISTS (%s)", name, strings.Join(columns, ", "))
	}
	return nil
}

var errSchemaChanged = wire.Errorf(wire.CodeOverloaded, "the table was changed while the request ran; send it again")

func (t *Table) createTable(name string) error {
	w, s := t.w, t.w.service
	if t.schema != nil {
		return errSchemaChanged // it was dropped
	}
	if k, ok := s.exec.Catalog().Keyspace(w.target.Keyspace); !ok {
		if err := t.change("%s", s.keyspaceStatement(w.target.Keyspace)); err != nil {
			return err
		}
	} else if len(k.Tables) >= MaxTables {
		return invalid("the keyspace %s has %d tables, so no more are created as points arrive; use CREATE TABLE", k.Name, len(k.Tables))
	}
	columns, key := TagsColumn+" frozen<map<text, text>>, "+TimeColumn+" timestamp", TagsColumn+", "+TimeColumn
	if t.layout.nanos {
		columns, key = columns+", "+NanosColumn+" int", key+", "+NanosColumn
	}
	err := t.change("CREATE TABLE IF NOT EXISTS %s (%s, %s, PRIMARY KEY (%s)) WITH series = {%s}",
		name, columns, strings.Join(t.missing(nil), ", "), key, w.target.Series)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeInvalid && !s.exec.HasSeriesTables() {
		return wire.Errorf(wire.CodeOverloaded, "cannot create the table %s yet; send the points again later. %s", t.name, e.Message)
	}
	return err
}
