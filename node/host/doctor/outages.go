package doctor

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// What a failover away from a datacenter would do for a keyspace.
const (
	FailoverUnneeded   = "not_needed" // QUORUM goes on
	FailoverLossless   = "lossless"   // the survivors have every write that was acknowledged at QUORUM or SERIAL
	FailoverLossy      = "may_lose"   // the lost replicas alone can make a quorum
	FailoverImpossible = "impossible" // a range has no replica elsewhere
)

// Exposure says what the loss of each rack and each datacenter would stop, for keyspaces in which that is the same.
type Exposure struct {
	Keyspaces []string `json:"keyspaces"`
	Outages   []Outage `json:"outages"`
}

// Outage is the effect of losing any one of some datacenters or racks while all other nodes are up.
type Outage struct {
	Datacenters []string `json:"datacenters,omitempty"`
	Racks       []string `json:"racks,omitempty" doc:"as DATACENTER/RACK; a datacenter's only rack is not listed"`
	Effect
	Summary string `json:"summary" doc:"the effect, for people"`
}

// Effect is what works now, and would fail for at least one token range.
type Effect struct {
	Levels []string `json:"levels,omitempty" doc:"consistency levels that stop; a local level is followed by the surviving datacenter in which it stops"`
	Writes bool     `json:"writes" doc:"SQL, DynamoDB and S3 writes stop, which require QUORUM and SERIAL"`
	Schema bool     `json:"schema_changes" doc:"schema and topology changes stop, which require a majority of the metadata voters"`

	Failover string `json:"failover,omitempty" enum:"not_needed,lossless,may_lose,impossible" doc:"for datacenters: whether a failover keeps all writes that were acknowledged at QUORUM or SERIAL"`
}

// domain is a datacenter, or one of its racks.
type domain struct {
	datacenter, rack string
	whole            bool
}

func (d domain) has(n *vnodes.Node) bool {
	return n.DC == d.datacenter && (d.whole || n.Rack == d.rack)
}

// domainsOf returns the datacenters, if there are several, and the racks of the datacenters that have several.
func domainsOf(ring *vnodes.Ring) (domains []domain) {
	racks := map[string]map[string]bool{}
	for _, n := range ring.Nodes() {
		if racks[n.DC] == nil {
			racks[n.DC] = map[string]bool{}
		}
		racks[n.DC][n.Rack] = true
	}
	datacenters := slices.Sorted(maps.Keys(racks))
	for _, dc := range datacenters {
		if len(datacenters) > 1 {
			domains = append(domains, domain{datacenter: dc, whole: true})
		}
	}
	for _, dc := range datacenters {
		for _, rack := range slices.Sorted(maps.Keys(racks[dc])) {
			if len(racks[dc]) > 1 {
				domains = append(domains, domain{datacenter: dc, rack: rack})
			}
		}
	}
	return domains
}

// Exposures says for each keyspace what the loss of each rack and each datacenter would stop. It is pure, and counts
// with the coordinator's own trackers. It returns nothing for a cluster of one rack.
func Exposures(ring *vnodes.Ring, catalog *schema.Catalog, voters []vnodes.HostID) (all []Exposure) {
	domains := domainsOf(ring)
	if len(domains) == 0 {
		return nil
	}
	groupOf := map[string]int{} // by replication
	for _, name := range slices.Sorted(maps.Keys(catalog.Keyspaces)) {
		k := catalog.Keyspaces[name]
		if k.Draft != nil {
			continue
		}
		key := replicationKey(k.Replication)
		group, known := groupOf[key]
		if !known {
			outages := newForecast(ring, k.Replication, voters).outages(domains)
			if group = slices.IndexFunc(all, func(e Exposure) bool { return reflect.DeepEqual(e.Outages, outages) }); group < 0 {
				group, all = len(all), append(all, Exposure{Outages: outages})
			}
			groupOf[key] = group
		}
		all[group].Keyspaces = append(all[group].Keyspaces, name)
	}
	return all
}

// forecast finds the effects of losses on one replication.
type forecast struct {
	ring        *vnodes.Ring
	replication vnodes.Replication
	voters      []vnodes.HostID
	sets        []*vnodes.Replicas // one for each way in which ranges are spread over racks
}

func newForecast(ring *vnodes.Ring, rep vnodes.Replication, voters []vnodes.HostID) *forecast {
	f, seen := &forecast{ring: ring, replication: rep, voters: voters}, map[[2]string]bool{}
	racksOf := func(nodes []*vnodes.Node) string {
		racks := make([]string, len(nodes))
		for i, n := range nodes {
			racks[i] = n.DC + "\x00" + n.Rack
		}
		slices.Sort(racks)
		return strings.Join(racks, "\x00")
	}
	for _, r := range ring.Place(rep).Ranges() {
		if spread := [2]string{racksOf(r.Replicas.Old), racksOf(r.Replicas.New)}; !seen[spread] {
			seen[spread], f.sets = true, append(f.sets, r.Replicas)
		}
	}
	return f
}

// outages groups the domains whose loss has the same effect.
func (f *forecast) outages(domains []domain) (list []Outage) {
	for _, d := range domains {
		effect := f.effect(d)
		i := slices.IndexFunc(list, func(o Outage) bool { return reflect.DeepEqual(o.Effect, effect) })
		if i < 0 {
			i, list = len(list), append(list, Outage{Effect: effect, Summary: effect.text()})
		}
		if d.whole {
			list[i].Datacenters = append(list[i].Datacenters, d.datacenter)
		} else {
			list[i].Racks = append(list[i].Racks, d.datacenter+"/"+d.rack)
		}
	}
	return list
}

var (
	clusterLevels = []consistency.Level{
		consistency.One, consistency.Two, consistency.Three, consistency.Quorum, consistency.Serial,
		consistency.EachQuorum, consistency.All,
	}
	localLevels = []consistency.Level{consistency.LocalOne, consistency.LocalQuorum, consistency.LocalSerial}
)

func (f *forecast) effect(lost domain) (e Effect) {
	for _, level := range clusterLevels {
		if f.stops(level, "", lost) {
			e.Levels = append(e.Levels, level.String())
			e.Writes = e.Writes || level == consistency.Quorum || level == consistency.Serial
		}
	}
	for _, level := range localLevels {
		if !lost.whole && f.stops(level, lost.datacenter, lost) {
			e.Levels = append(e.Levels, level.String()+" in "+lost.datacenter)
		}
	}
	left := 0
	for _, id := range f.voters {
		if n, ok := f.ring.Node(id); ok && !lost.has(n) {
			left++
		}
	}
	if e.Schema = 2*left <= len(f.voters); lost.whole {
		e.Failover = f.failover(lost, e.Writes)
	}
	return e
}

// meets reports whether the replicas of a range that pass a test are enough for a level.
func (f *forecast) meets(level consistency.Level, localDC string, set *vnodes.Replicas, up func(*vnodes.Node) bool) bool {
	tracker, err := consistency.NewRead(level, set, f.replication, localDC)
	return err == nil && tracker.Enough(slices.DeleteFunc(slices.Clone(set.All()), func(n *vnodes.Node) bool { return !up(n) }))
}

func (f *forecast) stops(level consistency.Level, localDC string, lost domain) bool {
	return slices.ContainsFunc(f.sets, func(set *vnodes.Replicas) bool {
		return f.meets(level, localDC, set, func(*vnodes.Node) bool { return true }) &&
			!f.meets(level, localDC, set, func(n *vnodes.Node) bool { return !lost.has(n) })
	})
}

func (f *forecast) failover(lost domain, needed bool) string {
	survives := func(n *vnodes.Node) bool { return !lost.has(n) }
	stranded := func(set *vnodes.Replicas) bool { return len(set.Old) > 0 && !slices.ContainsFunc(set.Old, survives) }
	alone := func(set *vnodes.Replicas) bool { return f.meets(consistency.Quorum, "", set, lost.has) }
	switch {
	case slices.ContainsFunc(f.sets, stranded):
		return FailoverImpossible
	case !needed:
		return FailoverUnneeded
	case slices.ContainsFunc(f.sets, alone):
		return FailoverLossy
	}
	return FailoverLossless
}

func (e *Effect) text() string {
	var stopped []string
	if len(e.Levels) > 0 {
		stopped = append(stopped, strings.Join(e.Levels, ", "))
	}
	if e.Writes {
		stopped = append(stopped, "SQL, DynamoDB and S3 writes")
	}
	if e.Schema {
		stopped = append(stopped, "schema changes")
	}
	text := "Stops " + cmp.Or(strings.Join(stopped, "; "), "nothing") + "."
	switch e.Failover {
	case FailoverLossless:
		text += " A failover loses no QUORUM or SERIAL write."
	case FailoverLossy:
		text += " A failover may lose QUORUM and SERIAL writes."
	case FailoverImpossible:
		text += " A failover cannot help: some rows have no replica elsewhere."
	}
	return text
}
