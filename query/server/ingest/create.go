package ingest

import (
	"context"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The schema is changed by ordinary statements of the sender's session, so permissions, guardrails and the audit log
// apply. They all have IF NOT EXISTS: of nodes that race, one wins, and the others check their points against its result.

// change runs a statement for a table. Once one of the request's statements was refused, those that the session may not
// run, or that are malformed, no longer get an audit event each.
func (t *Table) change(statement cql.Statement) error {
	w := t.w
	if w.changeRefused {
		if err := w.service.engine.AllowBuilt(w.ctx, w.session, statement); err != nil {
			w.deny(t.name, err)
			return err
		}
	}
	err := w.service.engine.ChangeSchema(w.ctx, w.session, statement)
	w.changeRefused = w.changeRefused || err != nil
	return err
}

// CreateKeyspace creates a keyspace unless it exists.
func (s *Service) CreateKeyspace(ctx context.Context, session *query.Session, name string) error {
	if _, ok := s.exec.Catalog().Keyspace(name); ok {
		return nil
	}
	return s.engine.ChangeSchema(ctx, session, build.CreateKeyspace(name, s.exec.NodesByDatacenter()))
}

// missing returns the definitions of the columns that the points need and a version of the table lacks.
func (t *Table) missing(table *schema.Table) (definitions []cql.ColumnDef) {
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
			definitions = append(definitions, build.Define(name, &types.Type{Kind: s.columns[i]}))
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
		return t.checkNames()
	}
	select { // many senders start at once, and need the same change
	case s.changing <- struct{}{}:
		defer func() { <-s.changing }()
	case <-w.ctx.Done():
		return wire.Errorf(wire.CodeServer, "the request ended while it waited to change the schema: %v", w.ctx.Err())
	}
	name := cql.Name{Keyspace: w.target.Keyspace, Name: t.name}
	if err := t.checkNames(); err != nil {
		return err
	}
	if t.newest() == nil {
		if err := t.createTable(name); err != nil {
			return err
		}
		if err := t.checkNames(); err != nil { // another node may have been first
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
		return t.change(build.AddColumns(name, columns))
	}
	return nil
}

var errSchemaChanged = wire.Errorf(wire.CodeOverloaded, "the table was changed while the request ran; send it again")

func (t *Table) createTable(name cql.Name) error {
	w, s := t.w, t.w.service
	if t.schema != nil {
		return errSchemaChanged // it was dropped
	}
	if k, ok := s.exec.Catalog().Keyspace(w.target.Keyspace); !ok {
		if err := t.change(build.CreateKeyspace(w.target.Keyspace, s.exec.NodesByDatacenter())); err != nil {
			return err
		}
	} else if k.Tables.Len() >= MaxTables {
		return invalid("the keyspace %s has %d tables, so no more are created as points arrive; use CREATE TABLE", k.Name, k.Tables.Len())
	}
	tags := []cql.ColumnDef{build.Define(TagsColumn, types.NewMap(types.VarcharType, types.VarcharType, true))}
	times := []cql.ColumnDef{build.Define(TimeColumn, types.TimestampType)}
	if t.layout.nanos {
		times = append(times, build.Define(NanosColumn, types.IntType))
	}
	create := build.CreateTable(name, tags, times, t.missing(nil), build.MapOption("series"))
	if create.IfNotExists = true; t.measurement != "" {
		create.Options = append(create.Options, build.Option("comment", w.target.Source.comment(t.measurement)))
	}
	return t.change(create)
}
