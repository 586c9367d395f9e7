// Package doctor knows the common faults of a machine and of a cluster, and what to do about each. It may import
// vnodes, gossip/metalog, coordinator/consistency, coordinator/pressure, node/config and query/server/httpapi.
// Start reading at Diagnose, which is pure but for the date.
package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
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
	Checks   []string  `json:"checks" doc:"names of the checks that ran"`
	Findings []Finding `json:"findings" doc:"faults first"`

	Exposures []Exposure `json:"exposures,omitempty" doc:"what the loss of each rack and datacenter would stop; missing in a cluster of one rack"`
}

// Finding is one thing that is wrong.
type Finding struct {
	Check    string `json:"check"`
	Severity string `json:"severity" enum:"fault,warning"`
	Subject  string `json:"subject" doc:"an address, a keyspace or the cluster"`
	Problem  string `json:"problem"`
	Fix      string `json:"fix"`

	FullSubject string `json:"full_subject,omitempty" doc:"subject with the table's name for people, if that differs"`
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
	Voters   []vnodes.HostID
	Absences row.Absences
	Network  ringstatus.Network

	UpgradeHeld bool
	// Raisable are the keyspaces to which nodedb replication would add replicas.
	Raisable []string
}

// Member is one that was asked.
type Member struct {
	ringstatus.RingNode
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
		d.Findings = append(d.Findings, Finding{Check: name, Severity: severity, Subject: subject, Problem: problem, Fix: fix})
	}
}

// Diagnose makes all checks.
func Diagnose(c *Cluster) Diagnosis {
	d := Diagnosis{Findings: []Finding{}}
	voters, lost, gone := 0, 0, map[string]bool{}
	for _, m := range c.Members {
		d.member(c, &m)
		d.absence(c, &m)
		if gone[m.HostID] = m.gone(); m.Voter {
			if voters++; m.gone() {
				lost++
			}
		}
	}
	fix := "Start the nodes that are down. If they are permanently lost, run: nodedb recover " +
		cmp.Or(strings.TrimSuffix(c.HTTP, ":8181"), c.Address)
	if advice := failoverAdvice(c.Ring, gone); advice != "" {
		fix = "Start the nodes that are down." + advice
	}
	if c.Stranded {
		fix = c.findAdvice()
	}
	d.check("moved", c.Stranded && lost > 0, Fault, c.Address,
		"now runs at "+c.Peer+", and has not reached the other nodes since its address changed", fix)
	d.check("voters", 2*lost >= voters, Fault, "The cluster",
		fmt.Sprintf("cannot reach %d of its %d metadata voters, a majority of which must agree to schema and "+
			"topology changes: those changes are blocked", lost, voters), fix)
	for _, name := range slices.Sorted(maps.Keys(c.Catalog.Keyspaces)) {
		if ks := c.Catalog.Keyspaces[name]; name != schema.AnswersKeyspace && ks.Tables.Len() > 0 {
			d.keyspace(c.Ring, ks, gone)
		}
	}
	d.check("upgrade-held", c.UpgradeHeld, Warning, "The cluster",
		"has an upgrade that is held: features and formats that the previous release lacks are off",
		"When all nodes run the new release and need not go back, run: nodedb upgrade finish")
	d.check("replication", len(c.Raisable) > 0, Warning, "The cluster",
		"has keyspaces whose replication factor has not grown with it: "+strings.Join(c.Raisable, ", "),
		"Run nodedb replication to see the plan, and add --apply to raise the factors.")
	d.trust(c)
	d.hotPartitions(c)
	d.tombstones(c)
	d.tablespaces(c)
	d.damage(c)
	d.recheck(c)
	d.otherClusters(c)
	d.restores(c.Catalog)
	d.frozenDefaults(c.Catalog)
	d.formerOwners(c.Catalog)
	d.datacenters(c)
	d.transitions(c)
	d.Exposures = Exposures(c.Ring, c.Catalog, c.Voters)
	slices.SortStableFunc(d.Findings, func(a, b Finding) int { return strings.Compare(a.Severity, b.Severity) })
	d.nameTables(c.Catalog)
	return d
}

// findAdvice is the fix for missing members after a change of address. It must not suggest giving any data up.
func (c *Cluster) findAdvice() string {
	return "Start the other nodes with --join " + c.Peer + ", or start this node with --join and the new address of " +
		"another node. Changing addresses loses no data."
}

func (d *Diagnosis) member(c *Cluster, m *Member) {
	at, v := m.Address, m.Vitals
	fix := "Start the node; if its address has changed, add --join " + cmp.Or(c.Peer, c.Address) +
		". If it does not start, its log says what to do. If it is permanently lost, " + c.lostAdvice(m)
	if c.Stranded {
		fix = c.findAdvice()
	}
	d.check("split-brain", m.Diverged, Fault, at,
		"has metadata that has diverged from that of "+c.Address+": both sides of a network partition went on, and they exchange no data",
		ringstatus.SplitBrainAdvice)
	if m.Diverged {
		return
	}
	problem := "is down"
	if m.Emptied {
		problem, fix = "is down, and a node with an empty data directory runs at its address", c.emptiedAdvice(m)
	}
	d.check("down", m.State == "down" && c.expected(m), Fault, at, problem, fix)
	d.check("disk-stalled", m.DiskStalled, Fault, at, "has a disk that hangs or is very slow",
		"Check the device and the kernel's log. The node recovers by itself when its disk does; otherwise stop and replace it.")
	d.check("cut-off", m.CutOff, Fault, at, "reaches too few nodes, and sends its clients away",
		"Check its network, and open storage_port and gossip_port in both directions. The node then recovers by itself.")
	d.check("silent", m.Silent && c.expected(m), Fault, at,
		"is running, but does not respond to "+c.Address,
		"Open storage_port between the nodes, and check the node's load.")
	if m.gone() || m.Silent {
		return
	}
	d.check("clock", m.Skew > 100*time.Millisecond, Warning, at,
		fmt.Sprintf("has a clock that differs by %v from the clock of %s: an earlier write can overwrite a later one",
			m.Skew.Round(time.Millisecond), c.Address),
		"Run chrony or another NTP service on all machines.")
	d.check("hints", m.PendingHints > 10_000, Warning, at,
		fmt.Sprintf("is up, but %d hints are still waiting to be delivered to it", m.PendingHints),
		"Wait before you stop another node. If the number grows, check this node's disk.")
	d.check("open", m.Open, Warning, at,
		"has authentication disabled: anyone who can connect has full access",
		"Secure all nodes with --ca-key, as docs/operating/security.md says for a running cluster.")
	d.check("release", v == nil || v.Release != c.Self.Release, Warning, at,
		"runs release "+cmp.Or(m.Release, "unknown")+", but "+c.Address+" runs "+c.Self.Release,
		"Finish the rolling upgrade, one node at a time.")
	if v != nil {
		d.vitals(c, m)
	}
}

// vitals checks what a member reports about itself.
func (d *Diagnosis) vitals(c *Cluster, m *Member) {
	at, v := m.Address, m.Vitals
	d.check("schema", v.Schema != c.Self.Schema, Warning, at,
		"has a different schema version from "+c.Address,
		"If this lasts more than a few seconds, check that the node can reach the metadata voters.")
	d.settings(c, m)
	d.check("clock-refused", v.ClockRefused, Fault, at,
		"refuses writes: its clock differs too much from the other nodes' clocks",
		"Synchronize its clock with NTP; writes then resume automatically.")
	d.check("open-files", v.OpenFiles > 0 && v.OpenFiles < 16384, Warning, at,
		fmt.Sprintf("has a limit of only %d open files and connections", v.OpenFiles),
		"Raise LimitNOFILE, or ulimit -Hn, to 100000.")
	d.check("memory", v.Memory > 0 && v.Memory < 512<<20, Warning, at,
		"has only "+humanize.IBytes(uint64(v.Memory))+" of memory",
		"Give the node at least 1 GiB.")
	d.check("swap", v.Swapped > 16<<20, Warning, at,
		"has "+humanize.IBytes(uint64(v.Swapped))+" in swap: requests wait for the disk",
		"Turn swap off, or set MemorySwapMax=0 in its systemd unit.")
	d.check("compaction", v.CompactionDebt > 16<<30, Warning, at,
		"is "+humanize.IBytes(v.CompactionDebt)+" behind on compaction",
		"Reduce the write rate, add nodes, or use faster disks.")
	d.check("move", v.MoveWaits != "", Warning, at,
		"has an unfinished topology change: "+v.MoveWaits,
		"Run nodedb ring plan to see the pending streams, or nodedb ring cancel to cancel the change.")
	d.check("snapshots", len(v.OldSnapshots) > 0, Warning, at,
		"has snapshots older than 30 days: "+strings.Join(v.OldSnapshots, ", "),
		"Delete them to free disk space: nodedb clearsnapshot -t NAME --host "+cmp.Or(strings.TrimSuffix(m.HTTPAddress, ":8181"), at))
	d.shortage(at, v.Shortage)
	d.machine(at, v)
}

func (d *Diagnosis) machine(at string, v *Vitals) {
	const room = "Free disk space (see nodedb listsnapshots and nodedb tombstones), or add a node."
	d.check("disk-full", v.DiskFull, Fault, at, "refuses writes: its disk is full", room)
	d.check("disk", !v.DiskFull && v.DiskFree < v.DiskBytes*15/100, Warning, at, fmt.Sprintf("has %s of %s free on its disk", humanize.IBytes(v.DiskFree), humanize.IBytes(v.DiskBytes)), room)
	d.check("file-system", slices.Contains([]string{"tmpfs", "ramfs", "overlay", "nfs", "nfs4", "cifs"}, v.FileSystem), Warning, at,
		"stores its data on "+v.FileSystem+", which is not a persistent local file system",
		"Set data to a directory on a local ext4 or XFS volume.")
	d.check("timestamps-ahead", v.TimestampsAhead != 0, Warning, at,
		"assigns timestamps that are ahead of its clock until "+time.UnixMicro(v.TimestampsAhead).UTC().Format(time.RFC3339)+
			", because a clock was set back: a write with a driver's own timestamp cannot overwrite or delete such data",
		"Check that the clock is right now. Until that time, turn off client-side timestamps in the drivers.")
	d.check("certificate", !v.CertificateEnds.IsZero() && certs.ExpiresSoon(v.CertificateBegins, v.CertificateEnds), Warning, at,
		"has a TLS certificate that expires at "+v.CertificateEnds.UTC().Format(time.RFC3339),
		"With ca_key, run nodedb cert rotate; otherwise renew the certificate. In both cases the node loads it without a restart.")
	d.check("certificate-refused", v.CertificateProblem != "", Warning, at,
		"has a problem with its TLS certificate: "+v.CertificateProblem,
		"Correct the file of ca_key, or those of tls_cert, tls_key and tls_ca, before the node restarts; it loads them by itself.")
	d.check("plain-passwords", v.PlainPasswords, Warning, at,
		"accepts passwords without TLS",
		"Set tls_cert, tls_key and client_encryption.")
}

func (d *Diagnosis) keyspace(ring *vnodes.Ring, ks *schema.Keyspace, gone map[string]bool) {
	subject, want := "Keyspace "+ks.Name, ks.Replication.Factor
	for _, copies := range ks.Replication.Datacenters {
		want += copies
	}
	fewest, unavailable, racks := want, false, map[[2]string]bool{}
	for _, r := range ring.Place(ks.Replication).Ranges() {
		var up []*vnodes.Node
		for _, n := range r.Replicas.All() {
			if racks[[2]string{n.DC, n.Rack}] = true; !gone[n.ID.String()] {
				up = append(up, n)
			}
		}
		fewest = min(fewest, max(len(r.Replicas.Old), len(r.Replicas.New))) // want is the factor after a move
		if len(up) < len(r.Replicas.All()) && !unavailable {
			quorum, err := consistency.NewRead(consistency.Quorum, r.Replicas, ks.Replication, "")
			unavailable = err == nil && !quorum.Enough(up)
		}
	}
	d.check("quorum", unavailable, Fault, subject,
		"has token ranges without a quorum of live replicas",
		"Start the nodes that are down."+failoverAdvice(ring, gone))
	d.check("too-few-nodes", fewest < want, Warning, subject,
		fmt.Sprintf("has replication factor %d, but only enough nodes for %d", want, fewest),
		"Add nodes, or lower the replication factor with ALTER KEYSPACE.")
	raise := "Raise the replication factor to 3 with ALTER KEYSPACE, or run: nodedb replication " + ks.Name
	if ks.Automatic() {
		raise = "Add nodes to its datacenter; the replication factor then rises by itself."
	}
	d.check("one-copy", want == 1 && len(ring.Nodes()) > 1, Warning, subject,
		"has replication factor 1: losing one disk loses data", raise)
	d.check("racks", len(ks.Replication.Datacenters) == 0 && len(racks) > 1, Warning, subject,
		"uses SimpleStrategy, which ignores racks and datacenters",
		"Switch to NetworkTopologyStrategy with ALTER KEYSPACE.")
	uneven := ring.Unevenness(ks.Replication)
	d.check("balance", uneven > 1.3, Warning, subject,
		fmt.Sprintf("is unbalanced: one node owns %.1f times its fair share", uneven),
		"See nodedb ring show. Give all racks the same total weight, and each node at least 16 tokens.")
}

func (d *Diagnosis) restores(c *schema.Catalog) {
	d.Checks = append(d.Checks, "restore")
	tables, _ := c.TablesNamed(nil) // it fails only for a name
	for _, t := range tables {
		if t.Options.Restoring() {
			d.check("restore", true, Warning, t.Keyspace+"."+t.Name,
				"keeps its expired data and tombstones, because it is "+t.Options.Comment,
				"If no restore is running, repeat it with the same options and --id. "+
					"If the comment was copied from another table, set the comment and gc_grace_seconds again.")
		}
	}
}

// absence reports what a member has to catch up on, because topology changes went on without it.
func (d *Diagnosis) absence(c *Cluster, m *Member) {
	ranges := map[row.DebtKind]int{}
	id, _ := vnodes.ParseHostID(m.HostID) // the zero id is never absent
	if a := c.Absences.Of(id); a != nil {
		for _, debt := range a.Debts {
			ranges[debt.Kind] += len(debt.Ranges)
		}
	}
	d.check("absent", len(ranges) > 0, Warning, m.Address,
		fmt.Sprintf("was down during topology changes, and has yet to fetch %d token ranges and to hand over %d",
			ranges[row.Lacks], ranges[row.Owes]),
		"The node catches up while it runs. Until then, those ranges are unavailable at consistency level ALL.")
}
