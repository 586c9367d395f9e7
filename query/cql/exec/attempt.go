package exec

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Attempt is what all attempts at one request have in common. Whatever the statement takes from outside (its timestamp, the time, random ids, where elements stand in a list) follows from it,
// so that each attempt writes the same cells.
type Attempt struct {
	ID    [16]byte
	Stamp int64 // µs
}

// Effects records whether a request may have written something. An error alone doesn't tell: a statement of several
// writes fails with the error of one of them. It is safe for concurrent use, and a nil Effects records nothing.
type Effects struct{ some atomic.Bool }

// Note records the outcome of one write or schema change. Only a refusal that precedes all writing has no effect.
func (e *Effects) Note(err error) {
	if e == nil {
		return
	}
	refused := err != nil && (errors.As(err, new(*coordinator.Unavailable)) || errors.As(err, new(*coordinator.Overloaded)) ||
		errors.As(err, new(*coordinator.ClockSkew)) || errors.As(err, new(*view.SchemaChanged)))
	if !refused {
		e.some.Store(true)
	}
}

// Some reports whether something was written, or may have been.
func (e *Effects) Some() bool { return e.some.Load() }

// attempts is a request's own sources of time and ids.
type attempts struct {
	plan.Sources
	ids, ticks uint64
}

// sources gives what functions such as now() and uuid() take from outside.
func (r *request) sources() *plan.Sources {
	if r.evaluation != nil {
		return &r.evaluation.sources
	}
	a := r.params.Attempt
	if a == nil {
		return &r.x.sources
	}
	if r.attempts == nil {
		s := &attempts{}
		s.Now = func() time.Time { return time.UnixMicro(a.Stamp) }
		s.UUID = func() (id [16]byte) {
			for half := range 2 {
				s.ids++
				d := xxhash.NewWithSeed(s.ids)
				_, _ = d.Write(a.ID[:])
				binary.BigEndian.PutUint64(id[8*half:], d.Sum64())
			}
			id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
			return id
		}
		seed := s.UUID()
		generator, err := types.NewTimeuuidGenerator(s.Now, &seedReader{seed: seed[:]})
		if err != nil { // the reader never fails
			panic(err)
		}
		s.Timeuuid, s.Next, s.Log = generator.Next, r.x.sources.Next, new(plan.LogCounter)
		r.attempts = s
	}
	return &r.attempts.Sources
}

// tick is later than any before it in this request, and where the request is made once, anywhere.
func (r *request) tick() int64 {
	if r.params.Attempt == nil {
		return r.x.cluster.Timestamp()
	}
	r.sources()
	r.attempts.ticks++
	return r.params.Attempt.Stamp + int64(r.attempts.ticks)
}

// Again says what a second attempt at a statement does.
type Again uint8

const (
	// AgainReads: it changes nothing, as the first did.
	AgainReads Again = iota
	// AgainSame: with the same Attempt it writes the same cells.
	AgainSame
	// AgainMore: it depends on what is there, and so on whether the first one was done.
	AgainMore
	// AgainSecret is AgainMore for a statement that holds a password: not even a plain hash of it may be stored.
	AgainSecret
)

// AgainOf looks at a plan. A kind of statement that it doesn't know is taken to be unsafe to repeat.
func AgainOf(p *plan.Plan) Again {
	writes := []*plan.Write(nil)
	switch body := p.Body.(type) {
	case *plan.Write:
		writes = append(writes, body)
	case *plan.Batch:
		if body.Type == cql.CounterBatch {
			return AgainMore
		}
		writes = body.Writes
	case *plan.Select, *plan.Use, *plan.Describe:
		return AgainReads
	case *plan.Transaction:
		if len(body.Writes) == 0 {
			return AgainReads
		}
		return AgainMore
	case *plan.Access:
		return againOfAccess(body)
	case plan.Definition:
		if _, password := body.Definition(); password {
			return AgainSecret
		}
		return AgainMore
	case plan.SQL:
		if body.Writes() {
			return AgainMore
		}
		return AgainReads
	default:
		return AgainMore
	}
	if p.Calls { // a user-defined function may be replaced, or give another result
		return AgainMore
	}
	for _, w := range writes {
		if w.If != nil || w.Counter || w.ListReads > 0 || w.JSON != nil && slices.ContainsFunc(w.Table.Columns, sequence.IsSerial) || w.Table.Transactional() {
			return AgainMore
		}
	}
	return AgainSame
}

func againOfAccess(a *plan.Access) Again {
	var options cql.RoleOptions
	switch st := a.Statement.(type) {
	case *cql.ListRoles, *cql.ListPermissions, *cql.ListServiceLevels:
		return AgainReads
	case *cql.CreateRole:
		options = st.Options
	case *cql.AlterRole:
		options = st.Options
	}
	if options.Password != nil {
		return AgainSecret
	}
	return AgainMore
}
