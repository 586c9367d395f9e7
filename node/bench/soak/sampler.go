package soak

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	prometheus "github.com/prometheus/common/model"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/node/maintenance/healing"
)

const (
	sampleEvery   = 5 * time.Second
	scrapeTimeout = 20 * time.Second

	cpuSeconds = "process_cpu_seconds_total"
	diskWrites = "nodedb_storage_written_bytes"
	valueBytes = "value_bytes" // what the workloads have written, times the replicas
	p99        = "p99_ms"
	panics     = "nodedb_request_panics_total"
)

// sample is one line of samples.jsonl.
type sample struct {
	Seconds float64 `json:"seconds"`
	Quarter int     `json:"quarter"` // from 1
	// Values has the current sizes, and the increase of each counter since the previous sample.
	Values map[string]float64 `json:"values"`
	// Folders has the bytes in each folder of the data directories, to show where the disk grows.
	Folders map[string]float64 `json:"folders"`
}

// scrape returns a node's counters and gauges, summed over their labels.
func scrape(ctx context.Context, n *localcluster.Node) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL("/metrics"), nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept-Encoding", "identity")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the metrics of node %d: %s", n.Index, response.Status)
	}
	parser := expfmt.NewTextParser(prometheus.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	values := map[string]float64{}
	for name, family := range families {
		for _, m := range family.GetMetric() {
			values[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return values, err
}

// sampler measures the nodes.
type sampler struct {
	nodes   []*localcluster.Node
	backups string
	last    map[string]float64 // the previous value of each counter
}

// increase returns by how much a counter has risen. A counter that has fallen has begun again with its node.
func (s *sampler) increase(key string, now float64) float64 {
	before := s.last[key]
	s.last[key] = now
	if now < before {
		return now
	}
	return now - before
}

// take measures once. own has the counters of the soak test itself. It fails if node 1 doesn't answer.
func (s *sampler) take(ctx context.Context, own map[string]float64) (sample, error) {
	v := map[string]float64{"samples": 1}
	result := sample{Values: v, Folders: map[string]float64{}}
	counters := []string{cpuSeconds, panics, diskWrites}
	for _, a := range activities {
		counters = append(counters, a.counter)
	}
	for i, n := range s.nodes {
		metrics, err := scrape(ctx, n)
		if i == 0 {
			if err != nil {
				return result, err
			}
			for _, p := range slices.Concat(plots, unjudgedPlots) {
				if value, ok := metrics[p.value]; ok && p.per == "samples" {
					v[p.value] = value
				}
			}
		}
		for _, name := range counters {
			if value, ok := metrics[name]; ok && err == nil {
				v[name] += s.increase(n.Address+name, value)
			}
		}
	}
	for name, value := range own {
		v[name] = s.increase(name, value)
	}
	for _, n := range s.nodes[:2] {
		result.addFiles(n)
	}
	eachFile(s.backups, func(_ string, size float64) { v["backup_bytes"] += size })
	eachFile(s.nodes[0].LogFile(), func(_ string, size float64) { v["log_bytes"] = s.increase("log_bytes", size) })
	return result, nil
}

// addFiles counts the files of a data directory. The commit log is apart, because its size would hide the growth of
// data. So is the newest damaged store, which a node keeps on purpose, from whichever cycle first damages a store.
func (s *sample) addFiles(n *localcluster.Node) {
	newest := healing.AsideFolder + "/"
	if stores, _ := os.ReadDir(filepath.Join(dataOf(n), healing.AsideFolder)); len(stores) > 0 {
		newest += stores[len(stores)-1].Name()
	}
	eachFile(dataOf(n), func(path string, size float64) {
		folder, _, _ := strings.Cut(path, "/")
		switch {
		case folder == "snapshots" && isLinkIntoStore(dataOf(n), path):
			return
		case strings.HasPrefix(path, newest):
			s.Values["set_aside_bytes"] += size
		case strings.HasSuffix(path, ".log"):
			folder += "/*.log"
			s.Values["files"]++
			if n.Index == 1 { // a restart deletes the files that are kept for reuse
				s.Values["commit_log_bytes"] += size
			}
		default:
			s.Values["files"]++
			s.Values["disk_bytes"] += size
		}
		s.Folders[fmt.Sprintf("node%d/%s", n.Index, folder)] += size
	})
}

// isLinkIntoStore reports whether a file of a snapshot takes no space, because the store still has the same file.
func isLinkIntoStore(data, path string) bool {
	link, errLink := os.Stat(filepath.Join(data, path))
	file, errFile := os.Stat(filepath.Join(data, "store", filepath.Base(path)))
	return errLink == nil && errFile == nil && os.SameFile(link, file)
}

// eachFile visits the files under root, with their relative paths. It skips those that a node deletes meanwhile.
func eachFile(root string, visit func(path string, size float64)) {
	_ = filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			visit(filepath.ToSlash(strings.TrimPrefix(path, root+string(filepath.Separator))), float64(info.Size()))
		}
		return nil
	})
}
