// Package bundle collects what a bug report needs from all nodes into a ZIP archive, without rows or secrets. It is a
// client of the ordinary HTTP routes, so it needs no traffic between nodes to reach a node.
// Start reading at Write, then contents.go.
//
// Invariants:
//
//  1. A node's text enters the archive only if an allow-list names it. A new member of a response, setting, check or
//     label is omitted until it is listed. Searching for secrets instead would fail, since any error can quote a row.
//  2. Every request has a timeout, and the manifest lists every failure.
package bundle

import (
	"archive/zip"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxResponseBytes bounds one response.
const maxResponseBytes = 64 << 20

// maxNodesAtOnce bounds the nodes that are queried at the same time.
var maxNodesAtOnce = sizes.Vary("bundle.maxNodesAtOnce", 16, 1)

// Options configure Write.
type Options struct {
	Release string        // of the command
	Profile time.Duration // of the cpu, mutex and block profiles; 0 leaves them out
	Timeout time.Duration // of one request, beyond the duration of its profile
}

// Manifest describes an archive, and is its file manifest.json.
type Manifest struct {
	Release string    `json:"release"`
	Created time.Time `json:"created"`
	Files   []string  `json:"files"`
	Missing []Missing `json:"missing"`
}

// Missing is a file, or the folder of a whole node, that could not be collected.
type Missing struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`
}

// part is a file of the archive, and the request that fills it.
type part struct {
	file, route string
	filter      func([]byte) ([]byte, error)
	statement   string        // for /v1/query
	takes       time.Duration // of a profile
	timeout     time.Duration // 0: Options.Timeout
}

type collector struct {
	Options
	labels pseudonyms

	mu       sync.Mutex // guards the fields below
	archive  *zip.Writer
	manifest Manifest
	failed   error // the first failure to write the archive
}

// Write collects the bundle of the cluster that first belongs to. It fails if first does not answer at all or refuses
// the login. If first answers but cannot list the members, the bundle covers only that node.
func Write(ctx context.Context, out io.Writer, first remote.Node, o Options) (Manifest, error) {
	c := &collector{Options: o, archive: zip.NewWriter(out)}
	c.manifest = Manifest{Release: o.Release, Created: time.Now().UTC(), Missing: []Missing{}}
	if _, err := c.fetch(ctx, first, probe); err != nil {
		return Manifest{}, fmt.Errorf("%w; a bundle requires a running node, and a superuser if logins are enabled", err)
	}
	var all sync.WaitGroup
	all.Go(func() { c.collect(ctx, first, "cluster/", clusterParts()) })
	slots := make(chan struct{}, maxNodesAtOnce)
	for folder, n := range c.members(ctx, first) {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			c.collectNode(ctx, n, folder)
		})
	}
	all.Wait()

	slices.Sort(c.manifest.Files)
	slices.SortFunc(c.manifest.Missing, func(a, b Missing) int { return cmp.Compare(a.Path, b.Path) })
	manifest := c.manifest
	text, err := json.MarshalIndent(manifest, "", "  ")
	c.add("manifest.json", text)
	return manifest, cmp.Or(ctx.Err(), err, c.failed, c.archive.Close())
}

var unsafeInFileName = regexp.MustCompile(`[^\w.-]+`)

func folderOf(address string) string {
	return "node-" + unsafeInFileName.ReplaceAllString(address, "_") + "/"
}

// downTimeout bounds the first request to a node that is reported as down.
const downTimeout = 2 * time.Second

type member struct {
	remote.Node
	down bool
}

// members returns the nodes by their folders. Nodes that are reported as down are included: they may only be cut off.
func (c *collector) members(ctx context.Context, first remote.Node) map[string]member {
	var ring ringstatus.Ring
	text, err := c.fetch(ctx, first, part{route: "/v1/ring"})
	if err == nil && (json.Unmarshal(text, &ring) != nil || len(ring.Nodes) == 0) {
		err = errFormat
	}
	if err != nil {
		c.miss("node-*/", errors.New("the other members are unknown: "+reasonOf(err)))
		return map[string]member{folderOf(first.Host): {Node: first}}
	}
	nodes := map[string]member{}
	for i := range ring.Nodes {
		m := &ring.Nodes[i]
		folder := folderOf(m.Address)
		if _, taken := nodes[folder]; taken { // a replacement can have the address of the node that it replaces
			folder = folderOf(m.Address + "-" + m.HostID)
		}
		nodes[folder] = member{first.Member(&ring, m), m.State == "down" || m.State == "removing"}
	}
	return nodes
}

// probe checks that a node answers and accepts the login as a superuser's. The route needs no disk and no other node.
var probe = part{route: "/v1/settings"}

func (c *collector) collectNode(ctx context.Context, m member, folder string) {
	n, first := m.Node, probe
	if m.down {
		first.timeout = min(c.Timeout, downTimeout)
	}
	if _, err := c.fetch(ctx, n, first); err != nil {
		c.miss(folder, err)
		return
	}
	c.collect(ctx, n, folder, nodeParts(&c.labels))
	if c.Profile > 0 { // last, so that these profiles don't measure the requests above
		c.collect(ctx, n, folder, timedProfiles(c.Profile))
	}
}

// collect requests all parts at once, so that a node that hangs costs one timeout.
func (c *collector) collect(ctx context.Context, n remote.Node, folder string, parts []part) {
	var all sync.WaitGroup
	for _, p := range parts {
		all.Go(func() {
			if response, err := c.fetch(ctx, n, p); err != nil {
				c.miss(folder+p.file, err)
			} else if content, err := p.filter(response); err != nil {
				c.miss(folder+p.file, errFormat) // a parser's error can quote its input
			} else {
				c.add(folder+p.file, content)
			}
		})
	}
	all.Wait()
}

var errFormat = errors.New("the response has an unknown format")

func (c *collector) fetch(ctx context.Context, n remote.Node, p part) (response []byte, err error) {
	timeout := cmp.Or(p.timeout, c.Timeout) + p.takes
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v", timeout))
	defer cancel()
	method, request := http.MethodGet, []byte(nil)
	if p.statement != "" {
		method = http.MethodPost
		if request, err = json.Marshal(httpapi.QueryRequest{CQL: p.statement, Unpaged: true}); err != nil {
			return nil, err
		}
	}
	body, err := n.Open(ctx, method, p.route, request)
	if r, ok := errors.AsType[*remote.Refusal](err); ok && p.route == readiness {
		return json.Marshal(httpapi.Health{Status: r.Detail})
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	response, err = io.ReadAll(io.LimitReader(body, maxResponseBytes+1))
	if len(response) > maxResponseBytes {
		return nil, fmt.Errorf("the response is larger than %d MiB", maxResponseBytes>>20)
	}
	return response, err
}

func (c *collector) add(path string, content []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	file, err := c.archive.CreateHeader(&zip.FileHeader{Name: path, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = file.Write(content)
	}
	c.failed = cmp.Or(c.failed, err)
	c.manifest.Files = append(c.manifest.Files, path)
}

func (c *collector) miss(path string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.manifest.Missing = append(c.manifest.Missing, Missing{path, reasonOf(err)})
}

// reasonOf describes a failed request without the node's own message, which may quote data.
func reasonOf(err error) string {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	switch {
	case !ok:
		return err.Error()
	case refusal.Status == http.StatusNotFound:
		return "the node's release does not report this"
	}
	return fmt.Sprintf("the node responded with %d %s", refusal.Status, http.StatusText(refusal.Status))
}
