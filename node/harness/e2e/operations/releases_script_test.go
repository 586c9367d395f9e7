package operations

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

// This file reads and plays the scripts of testdata/releases, whose README.md describes their format.

const (
	releasesFolder = e2e.Repository + "/testdata/releases"
	postgresPort   = "15432"
	headingMark    = "== "
	answerMark     = "\t"
)

// block is a run of requests on one connection.
type block struct {
	heading  string
	releases string // FIRST or FIRST-LAST
	protocol string
	options  map[string]string
	steps    []step
}

// step is a request and the lines of its answer.
type step struct {
	request string
	answer  []string
}

func (b *block) has(option string) bool {
	_, ok := b.options[option]
	return ok
}

func (b *block) password() string { return cmp.Or(b.options["password"], b.options["role"]) }

func parseBlocks(text string) (blocks []*block) {
	var b *block
	for line := range strings.SplitSeq(text, "\n") {
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, headingMark):
			words := strings.Fields(line)
			b = &block{heading: line, releases: words[1], protocol: words[2], options: map[string]string{}}
			for _, option := range words[3:] {
				name, value, _ := strings.Cut(option, "=")
				b.options[name] = value
			}
			blocks = append(blocks, b)
		case strings.HasPrefix(line, answerMark):
			last := &b.steps[len(b.steps)-1]
			last.answer = append(last.answer, strings.TrimPrefix(line, answerMark))
		default:
			b.steps = append(b.steps, step{request: line})
		}
	}
	return blocks
}

// session answers the requests of one block. A request that the node refuses has the answer "error CODE", without the
// message, which a release may improve. The error has the message.
type session func(request string) (answer []string, err error)

// connect opens the session of a block. If the login is refused, that is the answer to each request.
func connect(t *testing.T, n *localcluster.Node, b *block, level consistency.Level) session {
	switch b.protocol {
	case "cql":
		return connectCQL(t, n, b, level)
	case "sql":
		return connectSQL(t, n, b)
	case "http":
		return func(request string) ([]string, error) { return askHTTP(t, n.URL(""), request, "") }
	case "s3":
		return func(request string) ([]string, error) { return askHTTP(t, e2e.S3URL(n), request, "") }
	case "dynamodb":
		return func(request string) ([]string, error) {
			operation, body, _ := strings.Cut(request, " ")
			return askHTTP(t, "http://"+n.IP+":"+e2e.DynamoDBPort, "POST / "+body, "DynamoDB_20120810."+operation)
		}
	}
	t.Fatalf("%s: unknown protocol", b.heading)
	return nil
}

// refusal returns the answer for an error of CQL or SQL.
func refusal(err error) ([]string, error) {
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return []string{fmt.Sprintf("error 0x%04x", int(refused.Code))}, err
	}
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok {
		return []string{"error " + refused.Code}, err
	}
	return []string{"no answer"}, err
}

func connectCQL(t *testing.T, n *localcluster.Node, b *block, level consistency.Level) session {
	c, err := wire.Dial(t.Context(), n.CQL(), wire.ClientOptions{User: b.options["role"], Password: b.password(), Timeout: e2e.Wait})
	if err != nil {
		return func(string) ([]string, error) { return refusal(err) }
	}
	t.Cleanup(func() { _ = c.Close() })
	return func(request string) ([]string, error) {
		rows, err := localcluster.Ask(e2e.Deadline(t, e2e.Wait), c, level, request)
		if err != nil {
			return refusal(err)
		}
		return rows, nil
	}
}

func connectSQL(t *testing.T, n *localcluster.Node, b *block) session {
	c, err := pgconn.Connect(e2e.Deadline(t, e2e.Wait), fmt.Sprintf("sslmode=disable timezone=UTC host=%s port=%s dbname=%s user=%s password='%s'",
		n.IP, postgresPort, cmp.Or(b.options["database"], "nodedb"), cmp.Or(b.options["role"], "postgres"), b.password()))
	if err != nil {
		return func(string) ([]string, error) { return refusal(err) }
	}
	t.Cleanup(func() { _ = c.Conn().Close() })
	return func(request string) (rows []string, err error) {
		results, err := c.Exec(e2e.Deadline(t, 4*e2e.Wait), request).ReadAll()
		if err != nil {
			return refusal(err)
		}
		for _, row := range results[0].Rows {
			values := make([]string, len(row))
			for i, value := range row {
				values[i] = string(value)
				if value == nil {
					values[i] = "null"
				}
			}
			rows = append(rows, strings.Join(values, "|"))
		}
		return rows, nil
	}
}

// askHTTP sends "METHOD PATH [BODY]". The answer is the response's body, or the digest of a long one.
func askHTTP(t *testing.T, server, request, target string) ([]string, error) {
	const longBody = 1000
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(e2e.Deadline(t, e2e.Wait), method, server+path, strings.NewReader(strings.ReplaceAll(body, `\n`, "\n")))
	if err != nil {
		return refusal(err)
	}
	r.Close = true
	if target != "" {
		r.Header.Set("X-Amz-Target", target)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return refusal(err)
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return refusal(err)
	case response.StatusCode >= http.StatusMultipleChoices:
		return []string{fmt.Sprint("error ", response.StatusCode)}, errors.New(string(text))
	case len(text) > longBody:
		return []string{fmt.Sprintf("%d bytes with the SHA-256 %x", len(text), sha256.Sum256(text))}, nil
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n"), nil
}
