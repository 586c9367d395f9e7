package migrate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Report is the result of Check.
type Report struct {
	Tables      []TableSize  `json:"tables"`
	NeededBytes int64        `json:"needed_bytes"` // for all replicas, before compression, less what the target has
	Problems    []string     `json:"problems"`     // what would stop the import
	Notes       []string     `json:"notes"`        // what it would leave out or change
	Care        []Care       `json:"care"`
	Hidden      []string     `json:"hidden_columns,omitempty"` // as in Summary
	Roles       *RoleSummary `json:"roles,omitempty"`
}

// TableSize is the source's estimate of a table.
type TableSize struct {
	Table    string `json:"table"`
	Bytes    int64  `json:"bytes"`    // of one replica, before compression
	Replicas int    `json:"replicas"` // in the target, in all datacenters
}

const invisibleWrites = "the schema does not show all lightweight transactions, or statements with now(), uuid() or " +
	"currentTimestamp(), which give each cluster another value. Under dual writes, their rows keep diverging"

// Check reports what Run would do with the same options, and writes to neither cluster. It has no rules of its own
// about the schema: it imports the schema into scratch, an empty node that the caller discards.
func Check(ctx context.Context, o Options, scratch session.Options) (*Report, error) {
	m := &migration{o: &o}
	if err := m.open(ctx); err != nil {
		return nil, err
	}
	defer m.from.Close()
	defer m.to.Close()
	scratch.Consistency = localQuorum
	stage, err := session.Open(ctx, scratch)
	if err != nil {
		return nil, fmt.Errorf("connecting to the temporary node: %w", err)
	}
	defer stage.Close()
	if err := m.identify(ctx); err != nil {
		return nil, err
	}
	if err := m.selected(ctx); err != nil {
		return nil, err
	}
	c := checker{m: m, stage: stage, Report: Report{Tables: []TableSize{}, Problems: []string{}}}
	if err := c.run(ctx); err != nil {
		return nil, err
	}
	m.note(invisibleWrites)
	c.Notes, c.Care, c.Roles = m.summary.Notes, append([]Care{}, m.summary.Care...), m.summary.Roles
	c.Hidden = m.summary.Hidden
	return &c.Report, nil
}

// checker is one Check.
type checker struct {
	Report
	m     *migration // between the real clusters; it only reads
	stage *session.Session
}

// record makes a refusal one of the report's problems, and returns any other error.
func (c *checker) record(err error) error {
	if !errors.Is(err, ErrSchema) && !errors.Is(err, ErrFinished) && !refusedWith(err, wire.CodeUnauthorized) {
		return err
	}
	if !slices.Contains(c.Problems, err.Error()) {
		c.Problems = append(c.Problems, err.Error())
	}
	return nil
}

func (c *checker) run(ctx context.Context) error {
	m := c.m
	if err := c.record(m.state().refuseFinished(ctx, m.selectedNames())); err != nil {
		return err
	}
	for _, k := range m.keyspaces {
		if err := c.keyspace(ctx, k); err != nil {
			return err
		}
	}
	refusals, err := m.reviewHidden(ctx)
	if err := c.record(err); err != nil {
		return err
	}
	for _, refusal := range refusals {
		c.Problems = append(c.Problems, refusal.Error())
	}
	if err := c.record(m.findCare(ctx)); err != nil || !m.o.Roles {
		return err
	}
	_, err = m.planRoles(ctx)
	return c.record(err)
}

func (c *checker) keyspace(ctx context.Context, k *keyspace) error {
	m := c.m
	replication, note, err := m.replication(ctx, k)
	if err != nil {
		return err
	}
	rows, err := m.to.Rows(ctx, "SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = ?", []byte(k.name))
	if len(rows) > 0 {
		replication, err = literal(readMap(rows[0][0])), c.stageTarget(ctx, k)
	} else if note != "" {
		m.note("%s: %s", k.name, note)
	}
	if err != nil {
		return err
	}
	nodes, err := m.nodes(ctx)
	if err != nil {
		return err
	}
	for _, t := range k.tables {
		if err := c.record(c.measure(ctx, t, replicasOf(replication, nodes))); err != nil {
			return err
		}
	}
	if err = c.rehearse(ctx, *k, m.o.Only); !errors.Is(err, ErrSchema) {
		return err
	}
	for _, t := range k.tables { // an import stops at its first problem, but the report has them all
		one := *k
		one.tables = []*cells.Table{t}
		if err := c.record(c.rehearse(ctx, one, []string{k.name + "." + t.Name})); err != nil {
			return err
		}
	}
	return c.record(err)
}

// toStage returns an import into the temporary node.
func (c *checker) toStage(from *session.Session, only []string) *migration {
	const single = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
	return &migration{o: &Options{Only: only, Replication: single}, from: from, to: c.stage}
}

// stageTarget gives the temporary node the schema that a keyspace already has in the target.
func (c *checker) stageTarget(ctx context.Context, k *keyspace) error {
	trial := c.toStage(c.m.to, []string{k.name})
	err := trial.selected(ctx)
	if err == nil {
		err = trial.makeSchema(ctx)
	}
	if err != nil {
		return fmt.Errorf("copying the target's schema of %s to the temporary node: %w", k.name, err)
	}
	return nil
}

// rehearse imports a keyspace's schema into the temporary node.
func (c *checker) rehearse(ctx context.Context, k keyspace, only []string) error {
	trial := c.toStage(c.m.from, only)
	trial.keyspaces = []*keyspace{&k}
	err := trial.makeSchema(ctx)
	for _, note := range trial.summary.Notes {
		c.m.note("%s", note)
	}
	return err
}

// measure adds a table's size to the report. It reads one row, which also tests the permission to do so.
func (c *checker) measure(ctx context.Context, t *cells.Table, replicas int) error {
	m := c.m
	bytes := estimatedBytes(ctx, m.from, t)
	c.Tables = append(c.Tables, TableSize{Table: t.String(), Bytes: bytes, Replicas: replicas})
	c.NeededBytes += max(bytes-estimatedBytes(ctx, m.to, t), 0) * int64(replicas)
	probe := session.Statement{CQL: "SELECT " + types.QuoteName(t.Columns[0].Name) + " FROM " + t.String() + " LIMIT 1"}
	res, err := m.from.TryPage(ctx, &probe, wire.Params{PageSize: 1})
	if err != nil && !session.TooHeavy(err) {
		return fmt.Errorf("%w: %s: %w", ErrSource, t, err)
	}
	if bytes == 0 && (err != nil || res.Next()) {
		m.note("%s: the source has no estimate of its size, so it is not counted. On Cassandra, run nodetool flush "+
			"and nodetool refreshsizeestimates", t)
	}
	return nil
}

var replicationFactor = regexp.MustCompile(`'([^']*)'\s*:\s*'?(\d+)`)

// replicasOf counts the replicas of a replication map in CQL, for the number of nodes in each datacenter.
func replicasOf(replication string, nodes map[string]int) (replicas int) {
	factors := map[string]int{}
	for _, match := range replicationFactor.FindAllStringSubmatch(replication, -1) {
		factors[match[1]], _ = strconv.Atoi(match[2]) // the target refuses a number that overflows
	}
	all := 0
	for dc, count := range nodes {
		factor, named := factors[dc]
		if !named {
			factor = factors["replication_factor"]
		}
		replicas, all = replicas+min(factor, count), all+count
	}
	if strings.Contains(replication, "SimpleStrategy") {
		return min(factors["replication_factor"], all)
	}
	return replicas
}

// estimatedBytes returns the uncompressed size of one replica of a table, or 0 if the cluster has no estimate.
func estimatedBytes(ctx context.Context, s *session.Session, t *cells.Table) int64 {
	rows, err := s.Rows(ctx, "SELECT range_start, range_end, mean_partition_size, partitions_count FROM "+
		"system.size_estimates WHERE keyspace_name = ? AND table_name = ?", []byte(t.Keyspace), []byte(t.Name))
	if err != nil {
		return 0
	}
	return extrapolate(rows)
}

// extrapolate extends a node's estimates, which cover only its primary ranges, to the ring.
func extrapolate(estimates [][][]byte) int64 {
	var bytes, covered float64
	for _, r := range estimates {
		start, badStart := strconv.ParseInt(string(r[0]), 10, 64)
		end, badEnd := strconv.ParseInt(string(r[1]), 10, 64)
		if badStart == nil && badEnd == nil && r[2] != nil && r[3] != nil {
			covered += (float64(uint64(end-start-1)) + 1) / math.MaxUint64 // equal ends are the whole ring
			bytes += float64(types.Int64(r[2])) * float64(types.Int64(r[3]))
		}
	}
	if covered == 0 {
		return 0
	}
	return int64(bytes / covered)
}
