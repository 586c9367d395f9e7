// Package localcluster runs a cluster of real nodedb processes on loopback addresses, for the demo, the end-to-end tests and
// benchmarks. It starts, kills and monitors the processes. Start reading at Cluster.
package localcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

const (
	// StartTimeout is how long a node may take until it answers.
	StartTimeout = 30 * time.Second
	// stopTimeout is how long a node may take to drain before it is killed.
	stopTimeout = 30 * time.Second
	// pollEvery is how often a starting node, or a condition on the cluster, is looked at.
	pollEvery = 10 * time.Millisecond
	// logTail is how much of a failed node's log an error shows, in bytes.
	logTail = 2000
)

// Options of New.
type Options struct {
	Binary string            // path of nodedb
	Dir    string            // one folder a node is made in it
	Prefix string            // first three numbers of the addresses: "127.0.0" gives 127.0.0.1, .2, …
	Flags  map[string]string // more flags of start, without dashes, for every node
	Env    []string          // NAME=VALUE, added to the environment that the nodes inherit
	Ports  map[string]int    // by setting name; the defaults where absent
	// OneAddress runs all nodes on Prefix.1, each with ports of its own. New sets it, with the prefix 127.0.0, on a
	// machine whose only loopback address is 127.0.0.1.
	OneAddress bool
	// Connect is how nodes are connected to, over CQL and HTTP: the role and its password, and TLS.
	Connect wire.ClientOptions
	// StartTimeout replaces the constant of that name, unless it is 0.
	StartTimeout time.Duration
}

// Cluster is some nodes of one cluster. Not safe for concurrent use, but for Nodes' own methods.
type Cluster struct {
	Options
	Nodes []*Node
	join  []string // founding list
}

// Node is one node, running or not.
type Node struct {
	Index   int    // from 1
	Address string // as other nodes and the ring name it: IP, or IP:PORT with OneAddress
	IP      string
	Dir     string
	Flags   map[string]string // of this node alone, beside the cluster's
	cluster *Cluster
	cmd     *exec.Cmd
	exited  chan struct{} // closed when the running process has ended
}

// New plans a cluster of n founders; nothing runs yet.
func New(o Options, n int) *Cluster {
	if !loopback.Has(o.Prefix + ".2") {
		o.Prefix, o.OneAddress = "127.0.0", true
	}
	c := &Cluster{Options: o}
	for range n {
		c.Plan()
	}
	for _, m := range c.Nodes {
		c.join = append(c.join, m.Address)
	}
	return c
}

// Plan gives one more node, which doesn't run yet. Once started it joins through the founders.
func (c *Cluster) Plan() *Node {
	i := len(c.Nodes) + 1
	m := &Node{Index: i, Address: fmt.Sprintf("%s.%d", c.Prefix, i), Dir: filepath.Join(c.Dir, fmt.Sprintf("node%d", i)), cluster: c}
	if m.IP = m.Address; c.OneAddress {
		m.IP = c.Prefix + ".1"
		m.Address = m.Endpoint("storage_port")
	}
	c.Nodes = append(c.Nodes, m)
	return m
}

// Port gives the port of a setting such as native_transport_port.
func (c *Cluster) Port(setting string) int {
	if p, ok := c.Ports[setting]; ok {
		return p
	}
	return map[string]int{"native_transport_port": 9042, "storage_port": 7000, "gossip_port": 7001, "http_port": 8181}[setting]
}

// CheckFree reports the first address and port, of any node, that something else listens on.
func (c *Cluster) CheckFree() error {
	for _, m := range c.Nodes {
		for _, s := range c.portSettings() {
			addr := m.Endpoint(s)
			l, err := net.Listen("tcp", addr)
			if err != nil {
				return fmt.Errorf("%s is in use (%w): stop what listens there, or choose other addresses", addr, err)
			}
			if err := l.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}

// Start starts all nodes at once and returns when all answer.
func (c *Cluster) Start(ctx context.Context) error {
	for _, m := range c.Nodes {
		if err := m.Launch(); err != nil {
			return err
		}
	}
	for _, m := range c.Nodes {
		if err := m.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Add plans and starts one more node; it joins through the others.
func (c *Cluster) Add(ctx context.Context) (*Node, error) {
	m := c.Plan()
	return m, m.Start(ctx)
}

// Stop drains all nodes; those that don't end in time are killed.
func (c *Cluster) Stop() error {
	var errs []error
	for _, m := range c.Nodes {
		if m.Running() {
			errs = append(errs, m.cmd.Process.Signal(syscall.SIGTERM))
		}
	}
	for _, m := range c.Nodes {
		if m.cmd == nil {
			continue
		}
		select {
		case <-m.exited:
		case <-time.After(stopTimeout):
			errs = append(errs, fmt.Errorf("node %d did not drain in %s", m.Index, stopTimeout), m.Kill())
		}
	}
	return errors.Join(errs...)
}

// Start starts a node that isn't running and returns when it answers.
func (m *Node) Start(ctx context.Context) error {
	if err := m.Launch(); err != nil {
		return err
	}
	return m.AwaitReady(ctx)
}

// Launch starts a node without waiting until it answers.
func (m *Node) Launch() error {
	if m.Running() {
		return fmt.Errorf("node %d is running already", m.Index)
	}
	if err := os.MkdirAll(m.Dir, 0o755); err != nil {
		return err
	}
	log, err := os.OpenFile(m.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(m.cluster.Binary, m.arguments()...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), m.cluster.Env...)
	cmd.SysProcAttr = ChildAttributes()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("node %d: %w", m.Index, err)
	}
	m.cmd, m.exited = cmd, make(chan struct{})
	go func(exited chan struct{}) {
		_ = cmd.Wait()
		close(exited)
	}(m.exited)
	return nil
}

func (m *Node) arguments() []string {
	args := []string{"start", "--listen", m.IP, "--data", filepath.Join(m.Dir, "data"), "--join", strings.Join(m.cluster.join, ",")}
	for name, value := range m.cluster.Flags {
		if _, overridden := m.Flags[name]; !overridden { // the values of a repeated list would add up
			args = append(args, "--"+name, value)
		}
	}
	for name, value := range m.Flags {
		args = append(args, "--"+name, value)
	}
	for name, port := range m.cluster.Ports {
		args = append(args, "--"+strings.ReplaceAll(name, "_", "-"), strconv.Itoa(port))
	}
	if m.cluster.OneAddress {
		for _, name := range m.cluster.portSettings() {
			args = append(args, "--"+strings.ReplaceAll(name, "_", "-"), strconv.Itoa(m.Port(name)))
		}
	}
	return args
}

// LogFile is where the process writes.
func (m *Node) LogFile() string { return filepath.Join(m.Dir, "log") }

// Running reports whether the process lives.
func (m *Node) Running() bool {
	if m.cmd == nil {
		return false
	}
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// Pid is the running process's id.
func (m *Node) Pid() int { return m.cmd.Process.Pid }

// Kill ends the process with SIGKILL and waits until it is gone.
func (m *Node) Kill() error {
	if !m.Running() {
		return fmt.Errorf("node %d is not running", m.Index)
	}
	if err := m.cmd.Process.Kill(); err != nil {
		return err
	}
	<-m.exited
	return nil
}

// Drain ends the process as an operator does, with what it holds saved, and waits until it is gone.
func (m *Node) Drain() error {
	if err := m.signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-m.exited:
		return nil
	case <-time.After(stopTimeout):
		return fmt.Errorf("node %d did not drain in %s", m.Index, stopTimeout)
	}
}

func (m *Node) signal(s syscall.Signal) error {
	if !m.Running() {
		return fmt.Errorf("node %d is not running", m.Index)
	}
	return m.cmd.Process.Signal(s)
}

// Exited is closed when the process that runs now has ended.
func (m *Node) Exited() <-chan struct{} { return m.exited }

// CQL is the node's CQL address.
func (m *Node) CQL() string {
	return m.Endpoint("native_transport_port")
}

// URL is a path of the node's HTTP API.
func (m *Node) URL(path string) string {
	scheme := "http://"
	if m.cluster.Connect.TLS != nil {
		scheme = "https://"
	}
	return scheme + m.Endpoint("http_port") + path
}

// AwaitReady polls /readyz until the node answers, ends, or takes too long.
func (m *Node) AwaitReady(ctx context.Context) error {
	limit := cmp.Or(m.cluster.StartTimeout, StartTimeout)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		if m.answers(ctx) {
			return nil
		}
		select {
		case <-m.exited:
			return fmt.Errorf("node %d ended while it started: %s", m.Index, m.tail())
		case <-ctx.Done():
			return fmt.Errorf("node %d did not answer in %s: %s", m.Index, limit, m.tail())
		case <-tick.C:
		}
	}
}

// do sends a request as Connect says.
func (m *Node) do(r *http.Request) (*http.Response, error) {
	as := &m.cluster.Connect
	if as.User != "" {
		r.SetBasicAuth(as.User, as.Password)
	}
	if as.TLS == nil {
		return http.DefaultClient.Do(r)
	}
	once := &http.Transport{TLSClientConfig: as.TLS, DisableKeepAlives: true}
	return (&http.Client{Transport: once}).Do(r)
}

func (m *Node) answers(ctx context.Context) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.URL("/readyz"), nil)
	if err != nil {
		return false
	}
	req.Header.Set("User-Agent", ringstatus.ToolAgent)
	resp, err := m.do(req)
	if err != nil {
		return false
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, logTail))
	_ = resp.Body.Close()
	// Nodes are also started one at a time, so one that only waits for the others has started.
	return resp.StatusCode == http.StatusOK || strings.Contains(string(text), peers.ErrNoContact.Error())
}

// tail is the end of the node's log.
func (m *Node) tail() string {
	raw, err := os.ReadFile(m.LogFile())
	if err != nil {
		return err.Error()
	}
	return string(raw[max(0, len(raw)-logTail):])
}

// Status is the cluster as this node sees it.
func (m *Node) Status(ctx context.Context) (api.Status, error) {
	var s api.Status
	return s, m.GetJSON(ctx, "/v1/ring", &s)
}

// Await polls the node's status until ok says so.
func (m *Node) Await(ctx context.Context, ok func(api.Status) bool) error {
	tick := time.NewTicker(10 * pollEvery)
	defer tick.Stop()
	for {
		s, err := m.Status(ctx)
		if err == nil && ok(s) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %d: waited in vain; status %+v, %v: %w", m.Index, s, err, ctx.Err())
		case <-tick.C:
		}
	}
}

// GetJSON reads a path of the node's HTTP API.
func (m *Node) GetJSON(ctx context.Context, path string, into any) error {
	return m.doJSON(ctx, http.MethodGet, path, into)
}

// PostJSON asks the node's HTTP API to do something.
func (m *Node) PostJSON(ctx context.Context, path string, into any) error {
	return m.doJSON(ctx, http.MethodPost, path, into)
}

func (m *Node) doJSON(ctx context.Context, method, path string, into any) error {
	req, err := http.NewRequestWithContext(ctx, method, m.URL(path), nil)
	if err != nil {
		return err
	}
	resp, err := m.do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, logTail))
		var problem struct{ Detail string }
		if json.Unmarshal(text, &problem) == nil && problem.Detail != "" {
			return errors.New(problem.Detail)
		}
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return json.NewDecoder(resp.Body).Decode(into)
}
