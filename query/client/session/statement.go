package session

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/wire"
)

// Statement is a text and its values. It is prepared where it runs.
type Statement struct {
	CQL    string
	Values [][]byte
	Unset  []bool // nil, or for each value
}

// Size of the values, in bytes.
func (s *Statement) Size() (n int) {
	for _, v := range s.Values {
		n += len(v)
	}
	return n
}

// Exec runs a statement as it is and gives its answer, or the first page of it.
func (s *Session) Exec(ctx context.Context, cql string) (*wire.Result, error) {
	return s.do(ctx, false, func(_ *node, c *wire.Client) (*wire.Result, error) {
		return c.Query(ctx, cql, &wire.Params{Consistency: s.o.Consistency})
	})
}

// Prepare tells what a statement takes and gives.
func (s *Session) Prepare(ctx context.Context, cql string) (p *wire.Prepared, err error) {
	_, err = s.do(ctx, false, func(n *node, c *wire.Client) (*wire.Result, error) {
		var err error
		p, err = s.prepareOn(ctx, n, c, cql)
		return nil, err
	})
	return p, err
}

// prepareOn prepares a statement on a node. It fails if the types of the bind parameters have changed during the session,
// because the caller still encodes its values for the first ones.
func (s *Session) prepareOn(ctx context.Context, n *node, c *wire.Client, cql string) (*wire.Prepared, error) {
	p, err := n.prepare(ctx, c, cql)
	if err != nil {
		return nil, err
	}
	if first, _ := s.firstPrepared.LoadOrStore(cql, p); first != p && !p.BindsLike(first.(*wire.Prepared)) {
		return nil, wire.Errorf(wire.CodeInvalid, "the type of a column changed while the command ran: run it again")
	}
	return p, nil
}

// Page reads one page. p has what the statement's values don't say; without a consistency level, the session's is used.
func (s *Session) Page(ctx context.Context, st *Statement, p wire.Params) (*wire.Result, error) {
	return s.do(ctx, false, func(n *node, c *wire.Client) (*wire.Result, error) { return s.pageOn(ctx, n, c, st, p) })
}

func (s *Session) pageOn(ctx context.Context, n *node, c *wire.Client, st *Statement, p wire.Params) (*wire.Result, error) {
	p.Consistency, p.Values, p.Unset = cmp.Or(p.Consistency, s.o.Consistency), st.Values, st.Unset
	known, err := s.prepareOn(ctx, n, c, st.CQL)
	if err != nil {
		return nil, err
	}
	return c.Execute(ctx, known, &p)
}

// Rows reads all rows of a small answer.
func (s *Session) Rows(ctx context.Context, cql string, values ...[]byte) (all [][][]byte, err error) {
	p := wire.Params{PageSize: pageRows}
	for {
		res, err := s.Page(ctx, &Statement{CQL: cql, Values: values}, p)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", cql, err)
		}
		rows, err := res.All()
		if err != nil {
			return nil, err
		}
		if all = append(all, rows...); res.PageState == nil {
			return all, nil
		}
		p.PageState = res.PageState
	}
}

// Members selects columns from system.local and system.peers, and so returns one row for each node of the cluster.
// Both tables describe the node that answers, so both queries go to the same node.
func (s *Session) Members(ctx context.Context, columns string) (all [][][]byte, err error) {
	_, err = s.do(ctx, false, func(_ *node, c *wire.Client) (*wire.Result, error) {
		all = nil
		for _, table := range []string{"system.local", "system.peers"} {
			res, err := c.Query(ctx, "SELECT "+columns+" FROM "+table, &wire.Params{Consistency: s.o.Consistency})
			if err != nil {
				return nil, err
			}
			rows, err := res.All()
			if err != nil {
				return nil, err
			}
			all = append(all, rows...)
		}
		return nil, nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing the cluster's nodes: %w", err)
	}
	return all, nil
}

// Write is a write of one or more statements.
type Write struct {
	Statements []Statement // several go as one unlogged batch
	Counter    bool        // they count
	Once       bool        // doing it twice does harm: where its outcome is unknown, the error wraps ErrUnknown
	Now        int64       // seconds since 1970 that times to live count from, where the session TellsNow; 0: the node's
}

// Write does a write.
func (s *Session) Write(ctx context.Context, w *Write) error {
	p := wire.Params{Consistency: s.o.Consistency}
	if w.Now != 0 && s.TellsNow() {
		p.HasNow, p.NowInSeconds = true, int32(w.Now)
	}
	_, err := s.do(ctx, w.Once || w.Counter, func(n *node, c *wire.Client) (*wire.Result, error) {
		known := make([]*wire.Prepared, len(w.Statements))
		for i := range known {
			var err error
			if known[i], err = s.prepareOn(ctx, n, c, w.Statements[i].CQL); err != nil {
				return nil, fmt.Errorf("%s: %w", w.Statements[i].CQL, err)
			}
		}
		if len(known) == 1 {
			one := p
			one.Values, one.Unset = w.Statements[0].Values, w.Statements[0].Unset
			return c.Execute(ctx, known[0], &one)
		}
		b := wire.Batch{Kind: wire.BatchUnlogged, Params: p, Statements: make([]wire.BatchStatement, 0, len(known))}
		if w.Counter {
			b.Kind = wire.BatchCounter
		}
		for i := range known {
			b.Statements = append(b.Statements, wire.BatchStatement{ID: known[i].ID, Values: w.Statements[i].Values, Unset: w.Statements[i].Unset})
		}
		return c.Batch(ctx, &b)
	})
	return err
}

// ForgetPrepared makes the session prepare each statement again, and accept new types of its bind parameters. It is for
// a caller that has read the schema again. No request may run meanwhile.
func (s *Session) ForgetPrepared() {
	s.firstPrepared.Clear()
	for _, n := range s.nodes {
		n.forget()
	}
}
