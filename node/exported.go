package node

import (
	"context"
	"io"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file holds the names that programs which embed a node rely on. Each one forwards to the part that documents it.

// The response types of the admin routes.
type (
	Checksum         = api.Checksum
	DamagedFile      = api.DamagedFile
	DamagedRange     = api.DamagedRange
	Endpoints        = api.Endpoints
	Flow             = api.Flow
	HiddenRows       = api.HiddenRows
	Histograms       = api.Histograms
	Hot              = api.Hot
	HotPartition     = api.HotPartition
	Info             = api.Info
	LostKeyspace     = api.LostKeyspace
	MemberInfo       = api.MemberInfo
	Percentiles      = api.Percentiles
	PlanMember       = api.PlanMember
	RangeChecksum    = api.RangeChecksum
	Recovery         = api.Recovery
	RepairDifference = api.RepairDifference
	RepairEntries    = api.RepairEntries
	RepairProgress   = api.RepairProgress
	RepairRange      = api.RepairRange
	RepairRow        = api.RepairRow
	RepairStatus     = api.RepairStatus
	RingNode         = api.RingNode
	RingPlan         = api.RingPlan
	RunningQueries   = api.RunningQueries
	Scrub            = api.Scrub
	Setting          = api.Setting
	Settings         = api.Settings
	SlowStatements   = api.SlowStatements
	Snapshots        = api.Snapshots
	Space            = api.Space
	StallReporter    = api.StallReporter
	Status           = api.Status
	StoredCatalog    = api.StoredCatalog
	TableHistograms  = api.TableHistograms
	TableStat        = api.TableStat
	TableStats       = api.TableStats
)

// ScrubOptions are the options of ScrubData.
type ScrubOptions = admin.ScrubOptions

// Errors that Start, Options.Fatal and the methods of Node report.
var (
	ErrDrained = admin.ErrDrained
	ErrLeft    = topology.ErrLeft
	ErrNoTable = schema.ErrNoTable
	ErrOldCopy = peers.ErrOldCopy
)

func (n *instance) Engine() *query.Engine { return n.doors.engine }

func (n *instance) Status() Status { return n.admin.Status() }

func (n *instance) Plan() *RingPlan { return n.topology.Plan() }

func (n *instance) Apply(ctx context.Context) error { return n.topology.Apply(ctx) }

func (n *instance) Cancel(ctx context.Context) error { return n.topology.Cancel(ctx) }

func (n *instance) Decommission(ctx context.Context, id vnodes.HostID, back bool) error {
	return n.topology.Decommission(ctx, id, back)
}

func (n *instance) Remove(ctx context.Context, id vnodes.HostID) error {
	_, err := n.topology.Remove(ctx, id)
	return err
}

func (n *instance) Refilling() bool { return n.topology.Rebuilder.Refilling() }

func (n *instance) Hot(ctx context.Context, long time.Duration, top int) Hot {
	return n.admin.Hot(ctx, long, top)
}

func (n *instance) Space(ctx context.Context) Space { return n.admin.Space(ctx) }

func (n *instance) Agreements() []systables.RangeAgreement { return n.cluster.AntiEntropy() }

func (n *instance) Checksum(ctx context.Context, keyspace, name string) (Checksum, error) {
	return n.admin.Checksum(ctx, keyspace, name)
}

func (n *instance) RangeChecksums(ctx context.Context, keyspace, name string, now int64) ([]RangeChecksum, error) {
	return n.admin.RangeChecksums(ctx, keyspace, name, now)
}

func (n *instance) TakeSnapshot(ctx context.Context, name string, ttl time.Duration, names ...string) (*snapshot.Snapshot, error) {
	return n.snapshots.Take(ctx, name, ttl, names...)
}

func (n *instance) Metadata() (epoch uint64, digest string) { return n.admin.Metadata() }

func (n *instance) MetadataState() *metalog.State { return n.log.State() }

// TablesNamed returns the tables that names such as KEYSPACE and KEYSPACE.TABLE stand for.
func TablesNamed(c *schema.Catalog, names []string) (tables []*schema.Table, err error) {
	return c.TablesNamed(names)
}

// ScrubData checks the files of a node that doesn't run.
func ScrubData(ctx context.Context, o ScrubOptions) (s Scrub, err error) {
	return admin.ScrubData(ctx, o)
}

// SecureConfig is config.Load with logins, permissions and TLS turned on.
func SecureConfig(file string, environ []string, flags map[string]string) (*config.Config, error) {
	return security.SecureConfig(file, environ, flags)
}

// StoredFS reads the data of a node that doesn't run, with its encryption key.
func StoredFS(ctx context.Context, c *config.Config) (disk.FS, error) {
	return security.StoredFS(ctx, c)
}

// BoundGarbage tunes the garbage collector, and sets Go's memory limit unless one is set. Start does neither.
// A process that is a node calls it once, before Start.
func BoundGarbage() { resources.BoundGarbage() }

// RestAfterLoad returns free memory to the system after each load, until ctx ends; then the channel is closed.
func RestAfterLoad(ctx context.Context) <-chan struct{} { return resources.RestAfterLoad(ctx) }

// PrintStatus writes a status as a table.
func PrintStatus(w io.Writer, s *Status) {
	api.PrintStatusWithin(w, s, api.StatusWidthOf(w), api.AllNodes)
}

// PrintPlan writes a plan as a table.
func PrintPlan(w io.Writer, p *RingPlan) { api.PrintPlan(w, p, api.AllNodes) }

// PrintRing writes each node's ownership, and what moves.
func PrintRing(w io.Writer, p *RingPlan) { api.PrintRing(w, p, api.AllNodes) }

// DrawRing writes the ring as SVG.
func DrawRing(w io.Writer, p *RingPlan) error { return api.DrawRing(w, p) }

// PrintRecovery writes what a recovery gives up.
func PrintRecovery(w io.Writer, r *Recovery) { api.PrintRecovery(w, r) }

// PrintSpace writes a line for each table, and with nodes one for each of its nodes.
func PrintSpace(w io.Writer, s *Space, nodes bool) { api.PrintSpace(w, s, nodes) }

// PrintRepair writes the result of a repair.
func PrintRepair(w io.Writer, p *RepairProgress, verify bool) { api.PrintRepair(w, p, verify) }

// PrintRepairStatus writes when each table, or each range, was last repaired.
func PrintRepairStatus(w io.Writer, s *RepairStatus, ranges bool) {
	api.PrintRepairStatus(w, s, ranges)
}

// FollowRepair shows the progress lines of a repair, and returns the last one.
func FollowRepair(lines io.Reader, out io.Writer, bar bool) (*RepairProgress, error) {
	return api.FollowRepair(lines, out, bar)
}

// FollowMove shows the progress of a decommission or removal until it has ended.
func FollowMove(ctx context.Context, s *Status, member string, w io.Writer, terminal bool, ask func(host string, s *Status) error) error {
	return api.FollowMove(ctx, s, member, w, terminal, ask)
}

// DescribeMetrics lists the metrics of a node, including labelled ones that have no series yet.
func DescribeMetrics(n *Node) []metrics.Description { return n.describeMetrics() }

func (n *instance) describeMetrics() []metrics.Description { return n.metrics.Descriptions() }
