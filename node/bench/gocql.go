package bench

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strconv"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

// gocqlClient runs calls on a gocql session.
type gocqlClient struct {
	session    *gocql.Session
	statements []string
	level      gocql.Consistency
}

// dialGocql makes one session with o.Conns connections, as gocql counts them (so many a host), shared by as many workers.
func dialGocql(ctx context.Context, o *Options, statements []string) ([]session, error) {
	hosts := make([]string, len(o.Hosts))
	var port string
	for i, h := range o.Hosts {
		hosts[i], port, _ = net.SplitHostPort(h) // Options.withDefaults made them
	}
	cluster := gocql.NewCluster(hosts...)
	cluster.Port, _ = strconv.Atoi(port)
	cluster.ProtoVersion = int(o.Version)
	cluster.NumConns = max(1, o.Conns/len(o.Hosts))
	cluster.Timeout = requestTimeout
	cluster.Consistency = gocql.Consistency(o.Consistency)
	cluster.Logger = quiet{}
	s, err := cluster.CreateSession()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrServer, err)
	}
	g := &gocqlClient{s, statements, cluster.Consistency}
	all := make([]session, o.Conns-1, o.Conns)
	for i := range all {
		all[i] = newBlocking(g.run, nil)
	}
	return append(all, newBlocking(g.run, s.Close)), ctx.Err()
}

func (s *gocqlClient) run(c *call) (answer, error) {
	cql := s.statements[c.statement]
	if c.batch > 0 {
		kind := gocql.UnloggedBatch
		if c.logged {
			kind = gocql.LoggedBatch
		}
		b := s.session.Batch(kind).Consistency(s.level)
		for n, at := len(c.values)/c.batch, 0; at < len(c.values); at += n {
			b = b.Query(cql, rawValues(c.values[at:at+n])...)
		}
		return &heldRows{}, b.Exec()
	}
	q := s.session.Query(cql, rawValues(c.values)...).Consistency(s.level)
	if c.pageSize > 0 {
		q = q.PageSize(int(c.pageSize)).PageState(c.pageState)
	}
	rows := readAll(q.Iter())
	c.pageState = rows.state
	return rows, rows.err
}

// raw is a value as it is on the wire: what the driver's marshalling of Go types costs is not counted.
type raw []byte

// MarshalCQL gives the bytes.
func (r raw) MarshalCQL(gocql.TypeInfo) ([]byte, error) { return r, nil }

// UnmarshalCQL copies the bytes, which the driver uses again.
func (r *raw) UnmarshalCQL(_ gocql.TypeInfo, data []byte) error {
	*r = bytes.Clone(data)
	return nil
}

func rawValues(values [][]byte) []any {
	out := make([]any, len(values))
	for i, v := range values {
		out[i] = raw(v)
	}
	return out
}

func readAll(iter *gocql.Iter) *heldRows {
	g := &heldRows{columns: len(iter.Columns())}
	values, into := make([]raw, g.columns), make([]any, g.columns)
	for i := range into {
		into[i] = &values[i]
	}
	for g.columns > 0 && iter.Scan(into...) {
		for _, v := range values {
			g.values = append(g.values, v)
		}
	}
	if state := iter.PageState(); len(state) > 0 {
		g.state = bytes.Clone(state)
	}
	g.err = iter.Close()
	return g
}

// quiet drops what the driver logs: it comes back as errors too.
type quiet struct{}

func (quiet) Error(string, ...gocql.LogField)   {}
func (quiet) Warning(string, ...gocql.LogField) {}
func (quiet) Info(string, ...gocql.LogField)    {}
func (quiet) Debug(string, ...gocql.LogField)   {}
