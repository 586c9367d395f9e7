package localcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
)

// SSTables flushes the node, and returns the paths of its SSTables, the largest first.
func (m *Node) SSTables(ctx context.Context) ([]string, error) {
	if err := m.PostJSON(ctx, "/v1/flush", new(any)); err != nil {
		return nil, err
	}
	paths, _ := filepath.Glob(filepath.Join(m.Dir, "data", "store", "*.sst"))
	sizes := map[string]int64{}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Size() > 0 {
			sizes[path] = info.Size()
		}
	}
	if len(sizes) == 0 {
		return nil, fmt.Errorf("node %d has no SSTable", m.Index)
	}
	return slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Compare(sizes[b], sizes[a]) }), nil
}

// Scrub has the node verify its files.
func (m *Node) Scrub(ctx context.Context) (s api.Scrub, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, m.URL("/v1/scrub"), nil)
	if err != nil {
		return s, err
	}
	response, err := m.do(request)
	if err != nil {
		return s, err
	}
	for lines := json.NewDecoder(response.Body); !s.Ended && err == nil; {
		err = lines.Decode(&s)
	}
	return s, errors.Join(err, response.Body.Close())
}

// HasFinding reports whether one of some checks of nodedb doctor finds something on this node.
func (m *Node) HasFinding(ctx context.Context, checks ...string) (bool, error) {
	var d doctor.Diagnosis
	err := m.GetJSON(ctx, "/v1/doctor", &d)
	return slices.ContainsFunc(d.Findings, func(f doctor.Finding) bool {
		return f.Subject == m.Address && slices.Contains(checks, f.Check)
	}), err
}

// AwaitHealed returns once the node has no damaged file, lacks no rows, and sees all members up.
func (m *Node) AwaitHealed(ctx context.Context) error {
	healing := func() bool {
		found, err := m.HasFinding(ctx, "damage", "rebuild")
		return found || err != nil
	}
	return m.Await(ctx, func(s api.Status) bool {
		for i := range s.Nodes {
			if s.Nodes[i].State != "up" {
				return false
			}
		}
		if healing() { // a scrub would compete with it
			return false
		}
		found, err := m.Scrub(ctx)
		return err == nil && len(found.Damaged) == 0 && !healing()
	})
}
