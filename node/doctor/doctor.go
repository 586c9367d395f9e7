// Package doctor knows the common faults of a machine and of a cluster, and what to do about each. It may import vnodes, node/config and query/server/httpapi. Start reading
// at Diagnose, which is pure but for the date.
package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A Fault makes requests fail or endangers data now; a Warning may come to that.
const (
	Fault   = "fault"
	Warning = "warning"
)

// OldSnapshot is the age from which one counts as forgotten.
const OldSnapshot = 30 * 24 * time.Hour

// Diagnosis is all that was found.
type Diagnosis struct {
	Checks   []string  `json:"checks" doc:"the names of those that were made"`
	Findings []Finding `json:"findings" doc:"faults first"`
}

// Finding is one thing that is wrong.
type Finding struct {
	Check    string `json:"check"`
	Severity string `json:"severity" enum:"fault,warning"`
	Subject  string `json:"subject" doc:"an address, a keyspace or the cluster"`
	Problem  string `json:"problem"`
	Fix      string `json:"fix"`
}

// Cluster is what one node sees.
type Cluster struct {
	Address    string
	Peer, HTTP string // the node's endpoints
	// Stranded says that the node's address has changed and it has not reached a majority of the voters since.
	Stranded bool
	Self     *Vitals
	Members  []Member
	Ring     *vnodes.Ring
	Catalog  *schema.Catalog
}

// Member is one that was asked.
type Member struct {
	httpapi.RingNode
	Voter  bool
	Silent bool          // it is believed up, and did not answer
	Skew   time.Duration // the least by which its clock differs
	Vitals *Vitals       // nil: it told none
}

func (m *Member) gone() bool { return m.State == "down" || m.State == "removing" }

func (d *Diagnosis) check(name string, wrong bool, severity, subject, problem, fix string) {
	if !slices.Contains(d.Checks, name) {
		d.Checks = append(d.Checks, name)
	}
	if wrong {
		d.Findings = append(d.Findings, Finding{name, severity, subject, problem, fix})
	}
}

// Diagnose makes all checks.
func Diagnose(c *Cluster) Diagnosis {
	d := Diagnosis{Findings: []Finding{}}
	voters, lost, gone := 0, 0, map[string]bool{}
	for _, m := range c.Members {
		d.member(c, &m)
		if gone[m.HostID] = m.gone(); m.Voter {
			if voters++; m.gone() {
				lost++
			}
		}
	}
	fix := "Start them; if they are gone for good: nodedb recover " + cmp.Or(strings.TrimSuffix(c.HTTP, ":8181"), c.Address)
	if c.Stranded {
		fix = c.findAdvice()
	}
	d.check("moved", c.Stranded && lost > 0, Fault, c.Address, "now runs at "+c.Peer+", and has not found the other nodes since it moved", fix)
	d.check("voters", 2*lost >= voters, Fault, "The cluster", fmt.Sprintf("lacks %d of its %d voters: schema and ring can't change", lost, voters), fix)
	for _, name := range slices.Sorted(maps.Keys(c.Catalog.Keyspaces)) {
		if ks := c.Catalog.Keyspaces[name]; name != httpapi.AnswersKeyspace && len(ks.Tables) > 0 {
			d.keyspace(c.Ring, ks, gone)
		}
	}
	slices.SortStableFunc(d.Findings, func(a, b Finding) int { return strings.Compare(a.Severity, b.Severity) })
	return d
}

// findAdvice is the fix for missing members after a change of address. It must not suggest giving any data up.
func (c *Cluster) findAdvice() string {
	return "Start the other nodes with --join " + c.Peer + ", or this node with --join and a new address of theirs. " +
		"A change of addresses loses no data."
}

func (d *Diagnosis) member(c *Cluster, m *Member) {
	at, v := m.Address, m.Vitals
	fix := "Start it; if it runs at a new address, give it --join " + cmp.Or(c.Peer, c.Address) +
		". If it is gone for good, start a new machine with --replace " + at + ", or: nodedb remove " + at
	if c.Stranded {
		fix = c.findAdvice()
	}
	d.check("down", m.State == "down", Fault, at, "is down", fix)
	d.check("silent", m.Silent, Fault, at, "is believed up, but doesn't answer "+c.Address, "If it runs, open storage_port between the nodes, and look at its load.")
	if m.gone() || m.Silent {
		return
	}
	d.check("clock", m.Skew > 100*time.Millisecond, Warning, at, fmt.Sprintf("has a clock %v off that of %s: an earlier write can win over a later one", m.Skew.Round(time.Millisecond), c.Address),
		"Run chrony or another NTP service on all machines.")
	d.check("hints", m.PendingHints > 10_000, Warning, at, fmt.Sprintf("is up, and %d writes behind", m.PendingHints), "Wait before you stop another node. If it grows, look at its disk.")
	d.check("open", m.Open, Warning, at, "lets everybody who reaches it do everything", "Start all nodes with --secure.")
	d.check("release", v == nil || v.Release != c.Self.Release, Warning, at, "runs another release than "+c.Address, "Finish the upgrade, node by node.")
	if v == nil {
		return
	}
	d.check("schema", v.Schema != c.Self.Schema, Warning, at, "has another schema than "+c.Address, "If that lasts for more than seconds, see that it reaches the voters.")
	for _, name := range shared {
		d.check("settings", v.Shared[name] != c.Self.Shared[name], Warning, at, fmt.Sprintf("has %s %s, and %s has %s", name, v.Shared[name], c.Address, c.Self.Shared[name]),
			"Set the same on all nodes.")
	}
	d.check("clock-refused", v.ClockRefused, Fault, at, "refuses writes: its clock is far from the others'", "Set its clock; writes go on by themselves.")
	d.check("open-files", v.OpenFiles > 0 && v.OpenFiles < 16384, Warning, at, fmt.Sprintf("may open only %d files and connections", v.OpenFiles), "Raise LimitNOFILE, or ulimit -Hn, to 100000.")
	d.check("memory", v.Memory > 0 && v.Memory < 512<<20, Warning, at, "has only "+humanize.IBytes(uint64(v.Memory))+" of memory", "Give it 1 GiB or more.")
	d.check("swap", v.Swapped > 16<<20, Warning, at, "has "+humanize.IBytes(uint64(v.Swapped))+" in swap: requests wait for the disk", "Turn swap off, or set MemorySwapMax=0 in its unit.")
	d.check("compaction", v.CompactionDebt > 16<<30, Warning, at, "is "+humanize.IBytes(v.CompactionDebt)+" behind with compactions", "Write less, or add nodes or faster disks.")
	d.check("move", v.MoveWaits != "", Warning, at, "has a move that isn't done: "+v.MoveWaits, "nodedb ring plan shows what moves; nodedb ring cancel calls it off.")
	d.check("snapshots", len(v.OldSnapshots) > 0, Warning, at, "keeps snapshots older than 30 days: "+strings.Join(v.OldSnapshots, ", "), "Free their space: nodedb clearsnapshot -t NAME --host "+cmp.Or(strings.TrimSuffix(m.HTTPAddress, ":8181"), at))
	d.machine(at, v)
}

func (d *Diagnosis) machine(at string, v *Vitals) {
	const room = "Free some space (nodedb listsnapshots, nodedb tombstones), or add a node."
	d.check("disk-full", v.DiskFull, Fault, at, "refuses writes: its disk is full", room)
	d.check("disk", !v.DiskFull && v.DiskFree < v.DiskBytes*15/100, Warning, at, fmt.Sprintf("has %s of %s free on its disk", humanize.IBytes(v.DiskFree), humanize.IBytes(v.DiskBytes)), room)
	d.check("file-system", slices.Contains([]string{"tmpfs", "ramfs", "overlay", "nfs", "nfs4", "cifs"}, v.FileSystem), Warning, at,
		"keeps its data on "+v.FileSystem+", which is no disk of its own that outlasts it", "Set data to a local volume with ext4 or XFS.")
	d.check("certificate", !v.CertificateEnds.IsZero() && time.Until(v.CertificateEnds) < 30*24*time.Hour, Warning, at, "has a certificate that ends on "+v.CertificateEnds.Format(time.DateOnly),
		"Make a new one by nodedb cert; it is read without a restart.")
	d.check("plain-passwords", v.PlainPasswords, Warning, at, "takes passwords without TLS", "Set tls_cert, tls_key and client_encryption.")
}

func (d *Diagnosis) keyspace(ring *vnodes.Ring, ks *schema.Keyspace, gone map[string]bool) {
	subject, want := "Keyspace "+ks.Name, ks.Replication.Factor
	for _, copies := range ks.Replication.Datacenters {
		want += copies
	}
	fewest, unavailable, racks := want, false, map[[2]string]bool{}
	for _, r := range ring.Place(ks.Replication).Ranges() {
		up := 0
		for _, n := range r.Replicas.Old {
			if racks[[2]string{n.DC, n.Rack}] = true; !gone[n.ID.String()] {
				up++
			}
		}
		fewest, unavailable = min(fewest, len(r.Replicas.Old)), unavailable || up < len(r.Replicas.Old) && up <= want/2
	}
	d.check("quorum", unavailable, Fault, subject, "has ranges without a quorum of replicas up", "Start the nodes that are down.")
	d.check("too-few-nodes", fewest < want, Warning, subject, fmt.Sprintf("wants %d copies, and there are nodes for %d", want, fewest), "Add nodes, or lower its replication by ALTER KEYSPACE.")
	d.check("one-copy", want == 1 && len(ring.Nodes()) > 1, Warning, subject, "has one copy: a lost disk loses rows", "Raise its replication to 3 by ALTER KEYSPACE; the data moves by itself.")
	d.check("racks", len(ks.Replication.Datacenters) == 0 && len(racks) > 1, Warning, subject, "ignores racks and datacenters", "ALTER KEYSPACE to NetworkTopologyStrategy.")
	uneven := ring.Unevenness(ks.Replication)
	d.check("balance", uneven > 1.3, Warning, subject, fmt.Sprintf("gives one node %.1f times its share", uneven), "See nodedb ring show: racks want equal weights, nodes 16 tokens or more.")
}
