package metrics

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Protocol is the client protocol that a request arrived by.
type Protocol uint8

// The client protocols.
const (
	CQL Protocol = iota
	HTTP
	Postgres
	DynamoDB
	NumProtocols
)

// String returns the value of the label "protocol".
func (p Protocol) String() string { return [...]string{"cql", "http", "postgres", "dynamodb"}[p] }

// Operation is the kind of statement that a request ran.
type Operation uint8

// The operations.
const (
	OpOther  Operation = iota // PREPARE, USE, DESCRIBE, roles, and requests that failed before they were planned
	OpRead                    // a SELECT that the CQL engine runs
	OpWrite                   // INSERT, UPDATE or DELETE without IF
	OpBatch                   // a batch without IF
	OpLWT                     // a statement or batch with IF
	OpSQL                     // a statement that the SQL engine runs
	OpSchema                  // CREATE, ALTER, DROP or TRUNCATE
	OpLoad                    // an upload of a file
	OpPromQL                  // a request to Prometheus' query API
	NumOperations
)

// String returns the value of the label "operation".
func (o Operation) String() string {
	return [...]string{"other", "read", "write", "batch", "lwt", "sql", "schema", "load", "promql"}[o]
}

// ErrorKind is the reason that a request failed.
type ErrorKind uint8

// The kinds of error.
const (
	ErrorServer       ErrorKind = iota // a replica failed, or the node has a bug
	ErrorUnavailable                   // too few replicas are up
	ErrorTimeout                       // too few replicas answered in time
	ErrorOverloaded                    // the node refused the request to protect itself
	ErrorUnauthorized                  // a login failed, or a permission is missing
	ErrorInvalid                       // the request is wrong, or its client cancelled it
	ErrorUnprepared                    // the driver has to prepare the statement again, which is routine
	NumErrorKinds
)

// String returns the value of the label "kind".
func (k ErrorKind) String() string {
	return [...]string{"server", "unavailable", "timeout", "overloaded", "unauthorized", "invalid", "unprepared"}[k]
}

var processStart = time.Now()

// Instant is a reading of the monotonic clock. It costs half as much as time.Now, which also reads the wall clock.
type Instant time.Duration

// Now reads the monotonic clock.
func Now() Instant { return Instant(time.Since(processStart)) }

// InstantOf converts a result of time.Now.
func InstantOf(t time.Time) Instant { return Instant(t.Sub(processStart)) }

// Elapsed returns the time since the reading.
func (i Instant) Elapsed() time.Duration { return time.Duration(Now() - i) }

// Requests counts the clients' requests of one node. Recording takes no lock and does not allocate. A nil *Requests
// records nothing. It is safe for concurrent use.
type Requests struct {
	latency [NumProtocols][NumOperations]Latency
	errors  [NumProtocols][NumErrorKinds]atomic.Int64
}

// Observe counts a request that was answered, with a result or with an error.
func (r *Requests) Observe(p Protocol, op Operation, took time.Duration) {
	if r != nil {
		r.latency[p][op].Observe(took)
	}
}

// Failed counts an error. The caller also passes the request to Observe.
func (r *Requests) Failed(p Protocol, kind ErrorKind) {
	if r != nil {
		r.errors[p][kind].Add(1)
	}
}

// RequestSnapshot is a copy of the counts since the node started.
type RequestSnapshot struct {
	Latency [NumProtocols][NumOperations]Distribution
	Errors  [NumProtocols][NumErrorKinds]int64
}

// Snapshot returns the counts so far.
func (r *Requests) Snapshot() (s RequestSnapshot) {
	if r == nil {
		return s
	}
	for p := range NumProtocols {
		for kind := range NumErrorKinds {
			s.Errors[p][kind] = r.errors[p][kind].Load()
		}
		for op := range NumOperations {
			s.Latency[p][op] = r.latency[p][op].Snapshot()
		}
	}
	return s
}

// Total adds up the given operations, or all of them if none is given, over all protocols.
func (s *RequestSnapshot) Total(ops ...Operation) (sum Distribution) {
	for p := range NumProtocols {
		for op := range NumOperations {
			if len(ops) == 0 || slices.Contains(ops, op) {
				sum.Add(&s.Latency[p][op])
			}
		}
	}
	return sum
}

// ErrorsOf adds up the errors of the given kinds, or of all kinds if none is given, over all protocols.
func (s *RequestSnapshot) ErrorsOf(kinds ...ErrorKind) (sum int64) {
	for p := range NumProtocols {
		for kind := range NumErrorKinds {
			if len(kinds) == 0 || slices.Contains(kinds, kind) {
				sum += s.Errors[p][kind]
			}
		}
	}
	return sum
}

// register shows the counts in a registry. Counters exist from the start, so that rate() sees their first increase. A
// histogram has over a hundred series, so it appears only with its first request.
func (r *Requests) register(reg *Registry) {
	byOperation := []string{"protocol", "operation"}
	each := func(visit func(l *Latency, d *Distribution, labels ...string)) {
		for p := range NumProtocols {
			for op := range NumOperations {
				l := &r.latency[p][op]
				visit(l, new(l.Snapshot()), p.String(), op.String())
			}
		}
	}
	reg.CounterVecFunc("nodedb_requests_total", "Client requests answered, including those that failed.", byOperation,
		func(emit Emit) {
			each(func(_ *Latency, d *Distribution, labels ...string) { emit(float64(d.Count()), labels...) })
		})
	reg.CounterVecFunc("nodedb_request_errors_total", "Client requests answered with an error.", []string{"protocol", "kind"},
		func(emit Emit) {
			for p := range NumProtocols {
				for kind := range NumErrorKinds {
					emit(float64(r.errors[p][kind].Load()), p.String(), kind.String())
				}
			}
		})
	reg.add(Description{
		Name: "nodedb_request_duration_seconds", Type: "histogram", Labels: byOperation,
		Help: "Time from the arrival of a client request to its response, including time in queues.",
	}, func(desc *prometheus.Desc, out chan<- prometheus.Metric) {
		each(func(l *Latency, d *Distribution, labels ...string) {
			if count := d.Count(); count > 0 {
				seconds := float64(l.sum.Load()) / 1e6
				out <- prometheus.MustNewConstHistogram(desc, uint64(count), seconds, d.cumulative(), labels...)
			}
		})
	})
}
