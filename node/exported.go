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

// Engine answers CQL in process. It is nil until the node listens for clients.
func (n *Node) Engine() *query.Engine { return n.doors.engine }

// Status returns the cluster as this node sees it, with the load and hints of every live member.
func (n *Node) Status() Status { return n.admin.Status() }

// Plan says what would move if all waiting nodes joined now.
func (n *Node) Plan() *RingPlan { return n.topology.Plan() }

// Apply makes all waiting nodes join. It returns once none waits.
func (n *Node) Apply(ctx context.Context) error { return n.topology.Apply(ctx) }

// Cancel calls off all joins and decommissions.
func (n *Node) Cancel(ctx context.Context) error { return n.topology.Cancel(ctx) }

// Decommission makes a member leave the cluster. back calls that off.
func (n *Node) Decommission(ctx context.Context, id vnodes.HostID, back bool) error {
	return n.topology.Decommission(ctx, id, back)
}

// Remove gives up a member that is permanently lost.
func (n *Node) Remove(ctx context.Context, id vnodes.HostID) error {
	_, err := n.topology.Remove(ctx, id)
	return err
}

// Refilling reports whether memory tables of this node wait for their rows.
func (n *Node) Refilling() bool { return n.topology.Rebuilder.Refilling() }

// Hot returns the partitions that clients request most during a period.
func (n *Node) Hot(ctx context.Context, long time.Duration, top int) Hot {
	return n.admin.Hot(ctx, long, top)
}

// Space returns the sizes of all tables on all members.
func (n *Node) Space(ctx context.Context) Space { return n.admin.Space(ctx) }

// Agreements returns when each range of this node was last repaired.
func (n *Node) Agreements() []systables.RangeAgreement { return n.cluster.AntiEntropy() }

// Checksum reads this node's own copy of a whole table.
func (n *Node) Checksum(ctx context.Context, keyspace, name string) (Checksum, error) {
	return n.admin.Checksum(ctx, keyspace, name)
}

// RangeChecksums reads this node's own copy of each of its ranges of a table, as of a time in Unix seconds.
func (n *Node) RangeChecksums(ctx context.Context, keyspace, name string, now int64) ([]RangeChecksum, error) {
	return n.admin.RangeChecksums(ctx, keyspace, name, now)
}

// TakeSnapshot keeps what this node holds of some tables now, for a time or, if ttl is 0, until it is cleared.
func (n *Node) TakeSnapshot(ctx context.Context, name string, ttl time.Duration, names ...string) (*snapshot.Snapshot, error) {
	return n.snapshots.Take(ctx, name, ttl, names...)
}

// Metadata returns the newest metadata epoch applied here, and a digest of its state. Equal epochs have equal digests.
func (n *Node) Metadata() (epoch uint64, digest string) { return n.admin.Metadata() }

// MetadataState returns the newest state of the metadata log that this node has applied. Unlike Status it queries no
// other node, so a test can poll it. The caller must not change the state.
func (n *Node) MetadataState() *metalog.State { return n.log.State() }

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
func DescribeMetrics(n *Node) []metrics.Description { return n.metrics.Descriptions() }
