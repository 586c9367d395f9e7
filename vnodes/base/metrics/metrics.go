// Package metrics holds the metrics of one node and serves them on /metrics, through Prometheus's client library. It
// imports nothing of nodedb. Start reading at Registry, then Requests and Latency.
package metrics

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

type (
	// Counter is a value that only grows.
	Counter = prometheus.Counter
	// Gauge is a value that goes up and down.
	Gauge = prometheus.Gauge
)

// Description documents a metric.
type Description struct {
	Name   string
	Type   string // counter, gauge or histogram
	Help   string
	Labels []string
}

// entry is a registered metric.
type entry struct {
	Description
	collector prometheus.Collector
}

// Registry holds the metrics of one node; several nodes in one process have one each. Names are snake_case with the
// unit last (nodedb_storage_sync_seconds, nodedb_hints_bytes_total). Registering a name again keeps the first metric,
// and panics if the type or the labels differ. A nil *Registry returns metrics that work and are shown nowhere. It is
// safe for concurrent use.
type Registry struct {
	reg      *prometheus.Registry
	process  *prometheus.Registry // only the operating system's figures
	requests Requests

	mu struct {
		sync.Mutex
		entries map[string]entry
	}
}

// NewRegistry returns a registry with the metrics of the Go runtime, the process and client requests.
func NewRegistry() *Registry {
	r := &Registry{reg: prometheus.NewRegistry(), process: prometheus.NewRegistry()}
	r.mu.entries = map[string]entry{}
	process := collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
	r.reg.MustRegister(collectors.NewGoCollector(), process)
	r.process.MustRegister(process)
	r.requests.register(r)
	return r
}

// Requests returns the counters of client requests.
func (r *Registry) Requests() *Requests {
	if r == nil {
		return nil
	}
	return &r.requests
}

// register returns c, or the collector that was registered under the same name before.
func register[C prometheus.Collector](r *Registry, d Description, c C) C {
	if r == nil {
		return c
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	old, exists := r.mu.entries[d.Name]
	if !exists {
		r.reg.MustRegister(c)
		r.mu.entries[d.Name] = entry{d, c}
		return c
	}
	same, ok := old.collector.(C)
	if !ok || old.Type != d.Type || !slices.Equal(old.Labels, d.Labels) {
		panic("metrics: " + d.Name + " is already registered with another type or other labels")
	}
	return same
}

// Counter returns the counter of a name.
func (r *Registry) Counter(name, help string) Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	return register(r, Description{Name: name, Type: "counter", Help: help}, c)
}

// Gauge returns the gauge of a name.
func (r *Registry) Gauge(name, help string) Gauge {
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	return register(r, Description{Name: name, Type: "gauge", Help: help}, g)
}

// CounterFunc shows a counter that is kept elsewhere. Each scrape calls f.
func (r *Registry) CounterFunc(name, help string, f func() float64) {
	r.CounterVecFunc(name, help, nil, func(emit Emit) { emit(f()) })
}

// GaugeFunc shows a value that is kept elsewhere. Each scrape calls f.
func (r *Registry) GaugeFunc(name, help string, f func() float64) {
	r.GaugeVecFunc(name, help, nil, func(emit Emit) { emit(f()) })
}

// Emit reports one series, with a value for each label. The values may be any text.
type Emit func(value float64, labels ...string)

// CounterVecFunc shows labelled counters that are kept elsewhere. Each scrape calls f, and has the series that f emits.
func (r *Registry) CounterVecFunc(name, help string, labels []string, f func(Emit)) {
	r.add(Description{name, "counter", help, labels}, emitting(prometheus.CounterValue, f))
}

// GaugeVecFunc shows labelled values that are kept elsewhere. Each scrape calls f, and has the series that f emits.
func (r *Registry) GaugeVecFunc(name, help string, labels []string, f func(Emit)) {
	r.add(Description{name, "gauge", help, labels}, emitting(prometheus.GaugeValue, f))
}

type collectFunc func(*prometheus.Desc, chan<- prometheus.Metric)

func emitting(kind prometheus.ValueType, f func(Emit)) collectFunc {
	return func(desc *prometheus.Desc, out chan<- prometheus.Metric) {
		f(func(value float64, labels ...string) {
			valid := make([]string, len(labels))
			for i, label := range labels {
				valid[i] = strings.ToValidUTF8(label, "\uFFFD")
			}
			out <- prometheus.MustNewConstMetric(desc, kind, value, valid...)
		})
	}
}

// computed is a metric whose series are computed at each scrape.
type computed struct {
	desc    *prometheus.Desc
	collect collectFunc
}

// Describe implements prometheus.Collector.
func (c *computed) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect implements prometheus.Collector.
func (c *computed) Collect(out chan<- prometheus.Metric) { c.collect(c.desc, out) }

func (r *Registry) add(d Description, collect collectFunc) {
	register(r, d, &computed{prometheus.NewDesc(d.Name, d.Help, d.Labels, nil), collect})
}

// Descriptions lists nodedb's own metrics by name, including those that have no series at the moment.
func (r *Registry) Descriptions() []Description {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []Description
	for _, name := range slices.Sorted(maps.Keys(r.mu.entries)) {
		all = append(all, r.mu.entries[name].Description)
	}
	return all
}

// Value evaluates one of nodedb's own counters or gauges, and adds up its series. It returns false if there is none.
func (r *Registry) Value(name string) (sum float64, ok bool) {
	if r == nil {
		return 0, false
	}
	r.mu.Lock()
	e, exists := r.mu.entries[name]
	r.mu.Unlock()
	if !exists {
		return 0, false
	}
	one := prometheus.NewRegistry()
	one.MustRegister(e.collector)
	sum, ok = sums(one)[name]
	return sum, ok
}

// Process returns the CPU time that the process has used, and its resident memory. Each is 0 where the operating
// system does not report it.
func (r *Registry) Process() (cpuSeconds, residentBytes float64) {
	if r == nil {
		return 0, 0
	}
	values := sums(r.process)
	return values["process_cpu_seconds_total"], values["process_resident_memory_bytes"]
}

// sums adds up the series of each counter and gauge.
func sums(g prometheus.Gatherer) map[string]float64 {
	families, _ := g.Gather() // it returns the metrics that could be collected in any case
	values := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			values[family.GetName()] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return values
}

// maxScrapes bounds the concurrent scrapes; others are answered with status 503.
const maxScrapes = 4

// Handler answers GET /metrics in Prometheus's text format.
func (r *Registry) Handler() http.Handler {
	if r == nil {
		return http.NotFoundHandler()
	}
	return promhttp.HandlerFor(r.reg, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes})
}
