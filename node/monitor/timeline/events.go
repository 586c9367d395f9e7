package timeline

import (
	"cmp"
	"slices"
	"time"
)

// The kinds of Event.
const (
	NodeDown      = "down"
	NodeUp        = "up"
	NodeStarted   = "start"
	NodeRestarted = "restart"
	NodeJoined    = "join"
	NodeLeft      = "leave"
	SchemaChange  = "schema"
	// DatacenterStatus has the new status as its detail.
	DatacenterStatus = "datacenter"
	// DamageFound and DamageHealed are about the files of one node.
	DamageFound  = "damage"
	DamageHealed = "healed"
)

// Event is something that a node observed. Its msgpack names are on disk and on the wire.
type Event struct {
	Time    time.Time `json:"time" msgpack:"t"`
	Kind    string    `json:"kind" msgpack:"k" enum:"down,up,start,restart,join,leave,schema,datacenter,damage,healed"`
	Subject string    `json:"subject" msgpack:"s" doc:"a node's address, a datacenter, a KEYSPACE, or KEYSPACE.NAME"`
	Detail  string    `json:"detail,omitempty" msgpack:"d,omitempty" doc:"of a schema change, such as: table created; of a datacenter, its new status"`
	Epoch   uint64    `json:"epoch,omitempty" msgpack:"e,omitempty" doc:"the metadata entry of a join, leave or schema change"`
	SeenBy  int       `json:"seen_by" msgpack:"-" doc:"how many nodes reported it"`
}

// sameFailure is how far apart nodes may notice that a node went down or came up, for that to be one event.
const sameFailure = 30 * time.Second

// distinct merges the reports that several nodes made of one event, and gives it the earliest of their times.
func distinct(reports []Event) []Event {
	slices.SortFunc(reports, func(a, b Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Subject, b.Subject),
			cmp.Compare(a.Kind, b.Kind))
	})
	type key struct {
		kind, subject string
		epoch         uint64
	}
	events, latest := []Event{}, map[key]int{}
	for _, e := range reports {
		k := key{e.Kind, e.Subject, e.Epoch}
		if e.Kind == NodeUp { // down, up and down again are three events, however quick
			k.kind = NodeDown
		}
		i, seen := latest[k]
		liveness := seen && k.kind == NodeDown && events[i].Kind == e.Kind && e.Time.Sub(events[i].Time) <= sameFailure
		if liveness || seen && e.Epoch != 0 {
			events[i].SeenBy++
			continue
		}
		e.Time, e.SeenBy = e.Time.UTC(), 1
		latest[k], events = len(events), append(events, e)
	}
	return events
}
