package kinds

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/query/wire"
)

// What an error means, in any protocol. Other errors, such as timeouts, always fail a test.
var (
	errRefused = errors.New("refused")
	errDenied  = errors.New("permission denied")
	// errRowsLeftOut is the result of a restore that has succeeded, and has said that it gave a table no rows.
	errRowsLeftOut = errors.New("only the definition was restored")
)

// answer is the error with which the product has answered a request.
type answer struct {
	request string
	err     error
	meaning error // errRefused, errDenied or nil
}

func (a *answer) Error() string        { return fmt.Sprintf("%s: %v", a.request, a.err) }
func (a *answer) Is(target error) bool { return target == a.meaning }

func classify(request string, err error, refused, denied bool) error {
	a := &answer{request: request, err: err}
	if denied {
		a.meaning = errDenied
	} else if refused {
		a.meaning = errRefused
	}
	return a
}

// maxIdleSessions bounds the connections to one port that a client keeps for later.
const maxIdleSessions = 8

// client is a role's connections to the ports of one node. It is safe for concurrent use.
type client struct {
	ctx      context.Context
	native   *wire.Client
	postgres string // a URL
	idle     chan *pgconn.PgConn
	web      *http.Client
	key      aws.Credentials
	// s3 and dynamoDB are URLs. A mounted backup has neither.
	s3, dynamoDB string
}

// connect returns a client of the CQL and PostgreSQL ports at two addresses.
func connect(t *testing.T, role, password, native, postgres string) *client {
	t.Helper()
	c := &client{ctx: t.Context(), idle: make(chan *pgconn.PgConn, maxIdleSessions)}
	c.web = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: maxIdleSessions}, Timeout: wait}
	c.postgres = fmt.Sprintf("postgres://%s@%s/postgres?sslmode=disable", url.UserPassword(role, password), postgres)
	var err error
	login := wire.ClientOptions{User: role, Password: password, Timeout: wait, ConnectTimeout: wait}
	c.native, err = wire.Dial(c.ctx, native, login)
	must(t, err)
	t.Cleanup(func() {
		_ = c.native.Close() // the node may be gone
		for len(c.idle) > 0 {
			_ = (<-c.idle).Close(c.ctx)
		}
		c.web.CloseIdleConnections()
	})
	return c
}

// login returns a client of all ports of the node with an index from 0.
func (d *database) login(t *testing.T, role string, node int) *client {
	t.Helper()
	n := d.Nodes[node]
	c := connect(t, role, passwordOf(role), n.CQL(), n.Endpoint("postgres_port"))
	c.s3 = "http://" + net.JoinHostPort(n.IP, n.Flags["s3-port"])
	c.dynamoDB = "http://" + net.JoinHostPort(n.IP, n.Flags["dynamodb-port"])
	r, err := http.NewRequestWithContext(c.ctx, http.MethodPost, n.URL("/v1/access-key"), nil)
	must(t, err)
	r.SetBasicAuth(role, passwordOf(role))
	body, _, err := c.send(r)
	must(t, err)
	var key struct {
		ID     string `json:"access_key_id"`
		Secret string `json:"secret_access_key"`
	}
	must(t, json.Unmarshal(body, &key))
	c.key = aws.Credentials{AccessKeyID: key.ID, SecretAccessKey: key.Secret}
	return c
}

// cqlRows runs a statement on the CQL port at QUORUM. It returns each row's values, joined by |.
func (c *client) cqlRows(statement string) ([]string, error) {
	rows, err := localcluster.Ask(c.ctx, c.native, consistency.Quorum, statement)
	if e := (*wire.Error)(nil); errors.As(err, &e) {
		return nil, classify(statement, err,
			e.Code == wire.CodeInvalid || e.Code == wire.CodeConfig, e.Code == wire.CodeUnauthorized)
	}
	return rows, err
}

func (c *client) cql(statement string) error {
	_, err := c.cqlRows(statement)
	return err
}

// refusingClasses are the classes of SQLSTATE for a statement that is not supported, has a bad parameter, violates a
// constraint, has dependent objects, breaks a rule, or finds an object in the wrong state.
var refusingClasses = []string{"0A", "22", "23", "2B", "42", "55"}

// sqlRows is cqlRows on the PostgreSQL port.
func (c *client) sqlRows(statement string) (rows []string, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, wait)
	defer cancel()
	var session *pgconn.PgConn
	select {
	case session = <-c.idle:
	default:
		if session, err = pgconn.Connect(ctx, c.postgres); err != nil {
			return nil, err
		}
	}
	results, err := session.Exec(ctx, statement).ReadAll()
	select {
	case c.idle <- session:
	default:
		err = errors.Join(err, session.Close(ctx))
	}
	if e := (*pgconn.PgError)(nil); errors.As(err, &e) {
		return nil, classify(statement, err,
			slices.Contains(refusingClasses, e.Code[:2]) && e.Code != "42601", e.Code == "42501")
	}
	for _, result := range results {
		for _, values := range result.Rows {
			rows = append(rows, string(bytes.Join(values, []byte("|"))))
		}
	}
	return rows, err
}

func (c *client) sql(statement string) error {
	_, err := c.sqlRows(statement)
	return err
}

func (c *client) send(r *http.Request) ([]byte, http.Header, error) {
	response, err := c.web.Do(r)
	if err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err != nil {
		return nil, nil, fmt.Errorf("%s %s: %w", r.Method, r.URL.Path, err)
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, nil, classify(r.Method+" "+r.URL.Path+r.Header.Get("X-Amz-Target"), fmt.Errorf("%s: %s", response.Status, body),
			response.StatusCode < http.StatusInternalServerError, bytes.Contains(body, []byte("AccessDenied")))
	}
	return body, response.Header, nil
}

// sendSigned sends a request as AWS's clients do. headers are names and values in turn.
func (c *client) sendSigned(service, method, address string, body []byte, headers ...string) ([]byte, http.Header, error) {
	r, err := http.NewRequestWithContext(c.ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	for header := range slices.Chunk(headers, 2) {
		r.Header.Set(header[0], header[1])
	}
	hash := sigv4.PayloadHash(body)
	r.Header.Set("X-Amz-Content-Sha256", hash)
	if err := signer.NewSigner().SignHTTP(c.ctx, c.key, r, hash, service, "us-east-1", time.Now()); err != nil {
		return nil, nil, err
	}
	return c.send(r)
}

// askS3 sends a request to the S3 port.
func (c *client) askS3(method, path string, body []byte, headers ...string) ([]byte, http.Header, error) {
	return c.sendSigned("s3", method, c.s3+"/"+path, body, headers...)
}

// askDynamoDB sends an operation on a table, with further JSON members, and decodes the answer unless into is nil.
func (c *client) askDynamoDB(operation, table, members string, into any) error {
	body, _, err := c.sendSigned("dynamodb", http.MethodPost, c.dynamoDB+"/", fmt.Appendf(nil, `{"TableName":%q%s}`, table, members),
		"X-Amz-Target", "DynamoDB_20120810."+operation, "Content-Type", "application/x-amz-json-1.0")
	if err != nil || into == nil {
		return err
	}
	return json.Unmarshal(body, into)
}
