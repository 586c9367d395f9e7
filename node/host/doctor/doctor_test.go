package doctor

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

type patient struct {
	Cluster
	*Member
	nodes       []vnodes.Node
	replication vnodes.Replication
	comment     string
	day         string   // the default of a date column
	owners      []string // roles with all permissions on the keyspace, which is a database
	statuses    []vnodes.Datacenter
	alter       *schema.Change // of the table
}

// diagnose has something befall three healthy nodes.
func diagnose(befall func(*patient)) Diagnosis {
	p := patient{Cluster: Cluster{Self: &Vitals{}}, replication: vnodes.Replication{Factor: 2}, day: "'1970-01-01'"}
	p.owners = []string{"ann"}
	for i := range 3 {
		n := vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, State: vnodes.StateNormal, Weight: 1, Tokens: []vnodes.Token{vnodes.Token(i-1) * 6e18}}
		p.nodes = append(p.nodes, n)
		p.Members = append(p.Members, Member{RingNode: ringstatus.RingNode{HostID: n.ID.String(), State: "up"}, Voter: true, Vitals: &Vitals{DiskBytes: 100, DiskFree: 50}})
		p.Members[i].Vitals.Tablespaces = []storeapi.TablespaceUsage{{Name: "cold"}}
	}
	p.Member = &p.Members[1]
	befall(&p)
	p.Ring = vnodes.NewRing(1, p.nodes, p.statuses...)
	p.Catalog = schema.Empty()
	for i, change := range []*schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{Op: schema.CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, Options: map[string]string{"tablespace": "cold", "comment": p.comment},
			Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}, {Name: "day", Type: "date", Kind: schema.Regular}}},
	} {
		var err error
		if p.Catalog, _, err = p.Catalog.Apply(change, uint64(i+1)); err != nil {
			panic(err)
		}
	}
	p.Catalog.Keyspaces["k"].Tables.Get("t").Regulars[0].Default = p.day
	p.Catalog.Keyspaces["k"].Replication = p.replication
	if p.alter != nil {
		p.alter.Op, p.alter.Keyspace, p.alter.Name = schema.AlterTable, "k", "t"
		var err error
		if p.Catalog, _, err = p.Catalog.Apply(p.alter, 3); err != nil {
			panic(err)
		}
	}
	p.Catalog.Keyspaces["k"].Place = schema.Place{Database: "k", Schema: "public"}
	for _, name := range p.owners {
		on := schema.KeyspaceResource("k")
		for _, change := range []*schema.Change{
			{Op: schema.CreateRole, Name: name},
			{Op: schema.Grant, Name: name, Role: schema.RoleDef{Resource: on[0], Permissions: on.Applicable()}},
		} {
			var err error
			if p.Catalog, _, err = p.Catalog.Apply(change, p.Catalog.Epoch+1); err != nil {
				panic(err)
			}
		}
	}
	return Diagnose(&p.Cluster)
}

// failOver puts the second node into a datacenter on standby.
func (p *patient) failOver() {
	p.nodes[1].DC, p.DC = "west", "west"
	p.statuses = []vnodes.Datacenter{{Name: "west", Status: vnodes.Standby}}
}

func TestADatacenterOnStandbyIsNoFault(t *testing.T) {
	d := diagnose(func(p *patient) {
		p.failOver()
		p.State, p.Voter = "down", false
	})
	if slices.ContainsFunc(d.Findings, func(f Finding) bool { return f.Severity == Fault }) {
		t.Errorf("%+v", d.Findings)
	}
}

func TestABlockedReturnNamesItsKeyspaces(t *testing.T) {
	for _, held := range []bool{false, true} {
		d := diagnose(func(p *patient) {
			p.failOver()
			p.statuses[0].Held = held
			p.Network.Datacenters = []ringstatus.Datacenter{{Name: "west", BlockingKeyspaces: []string{"shop"}}}
		})
		if !slices.ContainsFunc(d.Findings, func(f Finding) bool {
			return strings.Contains(f.Problem, "shop") && strings.Contains(f.Fix, "ALTER KEYSPACE") &&
				strings.Contains(f.Fix, "failback") == held
		}) {
			t.Errorf("held %v: %+v", held, d.Findings)
		}
	}
}

func hot(r pressure.Requests) []pressure.Hot {
	return []pressure.Hot{{Partition: pressure.Partition{Table: 1, Key: "k"}, Requests: r}}
}

func finds(d Diagnosis, check string) bool {
	return slices.ContainsFunc(d.Findings, func(f Finding) bool { return f.Check == check })
}

func TestEachCheckFindsItsFault(t *testing.T) {
	faults := map[string]func(*patient){
		"down":         func(p *patient) { p.State = "down" },
		"quorum":       func(p *patient) { p.State = "down" },
		"split-brain":  func(p *patient) { p.State, p.Diverged = "down", true },
		"voters":       func(p *patient) { p.State, p.Members[2].State = "down", "down" },
		"moved":        func(p *patient) { p.State, p.Stranded = "down", true },
		"replication":  func(p *patient) { p.Raisable = []string{"k"} },
		"silent":       func(p *patient) { p.Silent = true },
		"disk-stalled": func(p *patient) { p.DiskStalled = true },
		"cut-off":      func(p *patient) { p.CutOff = true },
		"damage":       func(p *patient) { p.Vitals.Damage.Unhealed = "no room" },
		"rebuild":      func(p *patient) { p.Vitals.Damage.Rebuilding = []string{"k.t"} },
		"violated-constraint": func(p *patient) {
			p.Vitals.Recheck.Violations = []Violation{{Table: "k.t", Constraint: "foreign key f", Rows: 1}}
		},
		"recheck":       func(p *patient) { p.Vitals.Recheck.Pending = []string{"k.t"} },
		"damage-recent": func(p *patient) { p.Vitals.Damage.Incidents = 1 },
		"set-aside":     func(p *patient) { p.Vitals.Damage.SetAside = []string{"damaged/1"} },
		"scrub-overdue": func(p *patient) { p.Vitals.Damage.ScrubOverdue = true },
		"too-small":     func(p *patient) { p.Vitals.Shortage.Starved = []string{"repair"} },
		"throttled":     func(p *patient) { p.Vitals.Shortage.Throttled = []string{"repair"} },
		"clock":         func(p *patient) { p.Skew = time.Second },
		"hints":         func(p *patient) { p.PendingHints = 1e6 },
		"open":          func(p *patient) { p.Open = true },
		"release":       func(p *patient) { p.Vitals = nil },
		"schema":        func(p *patient) { p.Vitals.Schema[0]++ },
		"settings":      func(p *patient) { p.Vitals.Shared = map[string]string{"purge": "off"} },
		"clock-refused": func(p *patient) { p.Vitals.ClockRefused = true },
		"open-files":    func(p *patient) { p.Vitals.OpenFiles = 1024 },
		"memory":        func(p *patient) { p.Vitals.Memory = 128 << 20 },
		"swap":          func(p *patient) { p.Vitals.Swapped = 1 << 30 },
		"compaction":    func(p *patient) { p.Vitals.CompactionDebt = 1 << 40 },
		"move":          func(p *patient) { p.Vitals.MoveWaits = "room" },
		"snapshots":     func(p *patient) { p.Vitals.OldSnapshots = []string{"s"} },
		"other-cluster": func(p *patient) { p.Vitals.OtherCluster = "Correct join." },
		"disk-full":     func(p *patient) { p.Vitals.DiskFull = true },
		"disk":          func(p *patient) { p.Vitals.DiskFree = 5 },
		"absent": func(p *patient) {
			p.Absences = row.Absences{{Host: p.nodes[1].ID, Debts: []row.Debt{{Ranges: []vnodes.Range{row.AllTokens}}}}}
		},
		"file-system": func(p *patient) {
			p.Vitals.FileSystem = fileSystemOf("/mnt/db", "a / ext4\nb /mnt nfs\nc /mnt/d xfs\n")
		},
		"certificate-untrusted": func(p *patient) { // no member trusts any CA
			for i := range p.Members {
				p.Members[i].Vitals.Trust.Chain = [][]byte{nil}
			}
		},
		"certificate-refused": func(p *patient) { p.Vitals.CertificateProblem = "it expired" },
		"certificate":         func(p *patient) { p.Vitals.CertificateEnds = time.Now() },
		"timestamps-ahead":    func(p *patient) { p.Vitals.TimestampsAhead = 1 },
		"upgrade-held":        func(p *patient) { p.UpgradeHeld = true },
		"plain-passwords":     func(p *patient) { p.Vitals.PlainPasswords = true },
		"hot-partition":       func(p *patient) { p.Vitals.Hot = hot(pressure.Requests{Reads: 1e6, Shared: 9e5}) },
		"growing-partition": func(p *patient) {
			p.Vitals.Hot = hot(pressure.Requests{Writes: 1e6, Combined: 9e5, Appends: 8e5})
		},
		"ascending-keys":     func(p *patient) { p.Vitals.Ends = hot(pressure.Requests{Writes: 1e5, Appends: 9e4}) },
		"tablespace-missing": func(p *patient) { p.Vitals.Tablespaces = nil },
		"tablespace-full":    func(p *patient) { p.Vitals.Tablespaces[0].Full = true },
		"tablespace-disk":    func(p *patient) { p.Vitals.Tablespaces[0].Total = 100 },
		"tablespace-move":    func(p *patient) { p.Vitals.Tablespaces[0].Error = "permission denied" },
		"restore":            func(p *patient) { p.comment = schema.RestoringComment + "k.t" },
		"frozen-default":     func(p *patient) { p.day = "'2026-12-01'" },
		"former-owner":       func(p *patient) { p.owners = []string{"ann", "bob"} },
		"too-few-nodes":      func(p *patient) { p.replication.Factor = 5 },
		"one-copy":           func(p *patient) { p.replication.Factor = 1 },
		"racks":              func(p *patient) { p.nodes[0].Rack = "other" },
		"balance":            func(p *patient) { p.nodes[0].Tokens[0] = 1 },
		"datacenter":         (*patient).failOver,
		"lag": func(p *patient) {
			p.Network.Datacenters = []ringstatus.Datacenter{{Links: []ringstatus.Link{{RoundTripSeconds: 0.1, LagSeconds: 90}}}}
		},
		"link": func(p *patient) { p.Network.BrokenLinks = []ringstatus.BrokenLink{{To: "10.0.0.2"}} },
		"mtu": func(p *patient) {
			p.Network.BrokenLinks = []ringstatus.BrokenLink{{From: p.Members[0].Address, To: "10.0.0.2", LargePacketsOnly: true}}
		},
		"table-waits": func(p *patient) {
			p.failOver()
			p.alter = &schema.Change{Options: map[string]string{schema.OptionTransactionalMode: schema.ModeFull}}
		},
		"dead-data":           func(p *patient) { p.Vitals.Tables = []TableVitals{{Table: 1, LiveBytes: 1e9, DeadBytes: 2e9}} },
		"large-partition":     func(p *patient) { p.Vitals.Tables = []TableVitals{{Table: 1, MaxPartitionBytes: 2e8}} },
		"tombstones-per-read": func(p *patient) { p.Vitals.Tables = []TableVitals{{Table: 1, TombstonesPerRead: 2000}} },
		"provisional-index": func(p *patient) {
			p.alter = &schema.Change{More: schema.More{Txn: &schema.TxnChange{Provisional: true}}}
		},
	}
	healthy := diagnose(func(*patient) {})
	if len(healthy.Findings) > 0 || len(healthy.Checks) != len(faults) {
		t.Fatalf("of a healthy cluster: %+v", healthy)
	}
	for check, befall := range faults {
		if d := diagnose(befall); !finds(d, check) {
			t.Errorf("%s: %+v", check, d.Findings)
		}
	}
}

func TestAPortIsTaken(t *testing.T) {
	loopback.Require(t)
	c := config.Default()
	c.Listen, c.Data = "127.73.200.1", t.TempDir()+"/not/yet"
	l, err := net.Listen("tcp", c.Listen+":7000")
	if err != nil {
		t.Fatal(err)
	}
	taken := BeforeStart(c)
	_ = l.Close()
	if free := BeforeStart(c); !finds(taken, "port") || finds(free, "port") || finds(free, "data-directory") {
		t.Errorf("taken: %+v\nfree: %+v", taken.Findings, free.Findings)
	}
}

func TestAnEmptiedNodeIsToBeReplaced(t *testing.T) {
	f := diagnose(func(p *patient) { p.State, p.Emptied, p.Member.Address = "down", true, "10.0.0.2" }).Findings[0]
	if f.Check != "down" || !strings.HasPrefix(f.Fix, "If the node has lost its disk, restart it with --replace 10.0.0.2.") {
		t.Errorf("got %+v", f)
	}
}
