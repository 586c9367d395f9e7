// Package remote is the client of a node's HTTP API, for commands and backups. It may import query/client/credentials,
// query/server/httpapi, query/wire and node/config. Start reading at Node.
package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/wire"
)

const (
	// maxProblem bounds what is read of an error, in bytes.
	maxProblem = 64 << 10
	// getTimeout is more than a node takes for an answer that needs the others.
	getTimeout = 25 * time.Second
)

// Node is one to ask.
type Node struct {
	Host   string // as the user or the ring names it
	addr   string // HOST:PORT of its HTTP API
	port   int
	me     credentials.Me
	client *http.Client
}

// New returns the node whose HTTP API is at host, which may have a port of its own. Requests go through client, with the login of me.
func New(host string, port int, me credentials.Me, client *http.Client) Node {
	return Node{port: port, me: me, client: client}.At(host)
}

// At is another node of the same cluster.
func (n Node) At(host string) Node {
	n.Host, n.addr = host, config.WithPort(host, n.port)
	return n
}

// Member is the node m of the ring that n has reported. n itself stays at the address that is known to work, which
// behind a port mapping is not the one that it advertises. A member that advertises none shares n's port.
func (n Node) Member(ring *ringstatus.Ring, m *ringstatus.RingNode) Node {
	if n.Host = m.Address; m.HostID != ring.Self {
		_, port, _ := config.SplitAddress(n.addr)
		n.addr = config.WithPort(cmp.Or(m.HTTPAddress, m.Address), port)
	}
	return n
}

// Address returns the HOST:PORT of the node's HTTP API.
func (n Node) Address() string { return n.addr }

// WithPort returns the address of another port on the node's host.
func (n Node) WithPort(port string) string {
	host, _, _ := config.SplitAddress(n.addr)
	return net.JoinHostPort(host, port)
}

// Refusal is an answer other than OK.
type Refusal struct {
	Host, Detail string
	Status       int
	Reason       string // see httpapi.Problem
}

func (r *Refusal) Error() string { return r.Host + ": " + r.Detail }

// Open gives the body of a good answer.
func (n Node) Open(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	addr := n.addr
	r, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("User-Agent", ringstatus.ToolAgent)
	answer, err := n.me.Send(n.client, r)
	if errors.Is(err, wire.ErrPlainPassword) {
		return nil, &Refusal{Host: n.Host, Detail: err.Error(), Status: http.StatusUnauthorized}
	}
	if err != nil {
		return nil, fmt.Errorf("no node answers at %s: %w", addr, errors.Unwrap(err))
	}
	if answer.StatusCode == http.StatusOK {
		return answer.Body, nil
	}
	defer func() { _ = answer.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(answer.Body, maxProblem))
	var problem struct{ Detail, Reason string }
	if json.Unmarshal(text, &problem) != nil && answer.StatusCode == http.StatusBadRequest { // a port that wants TLS
		problem.Detail = strings.TrimSpace(string(text))
	}
	return nil, &Refusal{n.Host, cmp.Or(problem.Detail, answer.Status), answer.StatusCode, problem.Reason}
}

// Call reads an answer in JSON; into may be nil.
func (n Node) Call(ctx context.Context, method, path string, body []byte, into any) error {
	answer, err := n.Open(ctx, method, path, body)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(answer)
	if err = errors.Join(err, answer.Close()); err != nil || into == nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// Get asks for something that a node knows at once.
func Get[T any](ctx context.Context, n Node, path string) (answer T, err error) {
	ctx, cancel := context.WithTimeout(ctx, getTimeout)
	defer cancel()
	err = n.Call(ctx, http.MethodGet, path, nil, &answer)
	return answer, err
}

// Execute runs a statement.
func (n Node) Execute(ctx context.Context, cql string) error {
	body, err := json.Marshal(httpapi.QueryRequest{CQL: cql})
	if err != nil {
		return err
	}
	return n.Call(ctx, http.MethodPost, "/v1/query", body, nil)
}
