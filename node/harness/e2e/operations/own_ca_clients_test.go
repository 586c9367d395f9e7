package operations

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"github.com/jackc/pgx/v5"
	"github.com/minio/minio-go/v7"
	miniokeys "github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

const securePostgresPort = "15432"

// secureClients use every node through CQL, PostgreSQL, HTTP with a token, and S3 with an access key. They retry
// nothing. CQL and PostgreSQL keep their connections; the others connect for each request, and resume TLS sessions.
type secureClients struct {
	*securedCluster
	token    string
	key      httpapi.AccessKey
	requests atomic.Int64
	stops    map[*localcluster.Node]func()
}

// logIn gets a token from one node, and an access key from another.
func (c *securedCluster) logIn() *secureClients {
	var token httpapi.Token
	s := &secureClients{securedCluster: c, stops: map[*localcluster.Node]func(){}}
	mustDo(c.t, c.Nodes[0].PostJSON(c.t.Context(), "/v1/token", &token))
	mustDo(c.t, c.Nodes[1].PostJSON(c.t.Context(), "/v1/access-key", &s.key))
	if s.token = token.Token; s.key.Scope != "cluster" {
		c.t.Fatalf("the access key has the scope %s", s.key.Scope)
	}
	c.t.Cleanup(s.stop)
	return s
}

func (s *secureClients) transport() *http.Transport {
	return &http.Transport{TLSClientConfig: s.Connect.TLS, DisableKeepAlives: true}
}

func (s *secureClients) useToken(ctx context.Context, n *localcluster.Node) error {
	body := strings.NewReader("SELECT v FROM s.t WHERE k = 1")
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL("/v1/query"), body)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+s.token)
	r.Header.Set("Content-Type", "text/plain")
	response, err := s.transport().RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}

func (s *secureClients) useKey(ctx context.Context, n *localcluster.Node) error {
	client, err := minio.New(net.JoinHostPort(n.IP, e2e.S3Port), &minio.Options{
		Creds: miniokeys.NewStaticV4(s.key.ID, s.key.Secret, ""), Secure: true, Transport: s.transport(), MaxRetries: 1,
	})
	if err == nil {
		_, err = client.ListBuckets(ctx)
	}
	return err
}

// connect opens the lasting connections to a node.
func (s *secureClients) connect(n *localcluster.Node) (*gocql.Session, *pgx.Conn) {
	cluster := gocql.NewCluster(n.IP)
	cluster.Authenticator = gocql.PasswordAuthenticator{Username: s.Connect.User, Password: s.Connect.Password}
	cluster.SslOpts = &gocql.SslOptions{Config: s.Connect.TLS, EnableHostVerification: true}
	cluster.HostFilter, cluster.NumConns = gocql.WhiteListHostFilter(n.IP), 1
	cluster.Consistency, cluster.Timeout, cluster.ConnectTimeout = gocql.Quorum, e2e.Wait, e2e.Wait
	session, err := cluster.CreateSession()
	mustDo(s.t, err)
	config, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=%s dbname=s sslmode=require", n.IP, securePostgresPort))
	mustDo(s.t, err)
	config.User, config.Password, config.TLSConfig = s.Connect.User, s.Connect.Password, s.Connect.TLS
	sql, err := pgx.ConnectConfig(s.t.Context(), config)
	mustDo(s.t, err)
	return session, sql
}

// use sends requests to some nodes, until their functions in stops are called.
func (s *secureClients) use(nodes ...*localcluster.Node) {
	for _, n := range nodes {
		session, sql := s.connect(n)
		ctx, quit := context.Background(), make(chan struct{})
		var running sync.WaitGroup
		running.Go(func() {
			for i, tick := 0, time.Tick(50*time.Millisecond); ; i++ {
				var v int
				written := session.Query("INSERT INTO s.t (k, v) VALUES (?, ?)", n.Index, i).Exec()
				read := sql.QueryRow(ctx, "SELECT v FROM s.t WHERE k = $1", n.Index).Scan(&v)
				for protocol, err := range map[string]error{"CQL": written, "SQL": read, "HTTP": s.useToken(ctx, n), "S3": s.useKey(ctx, n)} {
					if s.requests.Add(1); err != nil {
						s.t.Errorf("%s on node %d: %v", protocol, n.Index, err)
						return
					}
				}
				select {
				case <-quit:
					return
				case <-tick:
				}
			}
		})
		s.stops[n] = sync.OnceFunc(func() {
			close(quit)
			running.Wait()
			session.Close()
			_ = sql.Close(ctx) // the node may have stopped
		})
	}
}

// more waits for further requests.
func (s *secureClients) more() {
	enough := s.requests.Load() + 40
	e2e.Until(s.t, "requests are done", func() bool { return s.requests.Load() >= enough || s.t.Failed() })
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// restart restarts nodes one at a time. Like a load balancer, it first takes the clients off the node.
func (s *secureClients) restart(nodes ...*localcluster.Node) {
	for _, n := range nodes {
		s.stops[n]()
		mustDo(s.t, n.Drain())
		s.more()
		e2e.Start(s.t, s.Cluster, n)
		s.use(n)
		s.more()
	}
}

func (s *secureClients) stop() {
	for _, stop := range s.stops {
		stop()
	}
}

// awaitEnded waits until all nodes refuse the token and the access key.
func (s *secureClients) awaitEnded() {
	for _, n := range s.Nodes {
		e2e.Eventually(s.t, func() string {
			token, key := s.useToken(s.t.Context(), n), s.useKey(s.t.Context(), n)
			ended := strings.HasPrefix(fmt.Sprint(token), "401") && minio.ToErrorResponse(key).Code == "InvalidAccessKeyId"
			return e2e.Not(ended, fmt.Sprint("the token and the key are refused: ", token, ", ", key))
		})
	}
}

// serves reports whether a node shows a certificate in a new handshake.
func (c *securedCluster) serves(n *localcluster.Node, pair keyPair) bool {
	want, err := tls.X509KeyPair(pair.chain, pair.key)
	mustDo(c.t, err)
	config := c.Connect.TLS.Clone()
	config.ClientSessionCache = nil
	conn, err := tls.Dial("tcp", n.CQL(), config)
	mustDo(c.t, err)
	defer func() { _ = conn.Close() }()
	return conn.ConnectionState().PeerCertificates[0].Equal(want.Leaf)
}
