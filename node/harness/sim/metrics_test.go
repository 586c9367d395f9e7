package sim

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// metricOf returns a metric of a machine, by its name without nodedb_. False: the machine does not answer.
func (w *world) metricOf(machine int, name string) (int, bool) {
	web := http.Client{Transport: &http.Transport{DialContext: w.ports.dial, DisableKeepAlives: true}, Timeout: time.Second}
	answer, err := web.Get("http://" + ip(machine) + ":8181/metrics")
	if err != nil {
		return 0, false
	}
	defer func() { _ = answer.Body.Close() }()
	text, _ := io.ReadAll(answer.Body) // then the metric is missing
	_, rest, _ := strings.Cut(string(text), "\nnodedb_"+name+" ")
	var value float64
	_, err = fmt.Sscan(rest, &value)
	return int(value), err == nil
}

func (s story) metric(machine int, name string) int {
	s.t.Helper()
	value, ok := s.metricOf(machine, name)
	if !ok {
		s.t.Fatalf("machine %d has no metric %s", machine, name)
	}
	return value
}
