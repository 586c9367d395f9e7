package operations

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// releaseSettings are passed in the environment, where a release ignores the settings that it lacks.
var releaseSettings = []string{
	"NODEDB_POSTGRES_PORT=" + postgresPort,
	"NODEDB_S3_PORT=" + e2e.S3Port,
	"NODEDB_DYNAMODB_PORT=" + e2e.DynamoDBPort,
	"NODEDB_MAX_HINT_WINDOW=876000h", // the stored hints are as old as their archive
	"NODEDB_ANTI_ENTROPY_GRACE=1h",   // repair must not deliver what the hints hold
	// A busy machine must not change an answer.
	"NODEDB_READ_REQUEST_TIMEOUT=30s",
	"NODEDB_RANGE_REQUEST_TIMEOUT=30s",
	"NODEDB_WRITE_REQUEST_TIMEOUT=30s",
	"NODEDB_NATIVE_TRANSPORT_TIMEOUT=30s",
}

// The data directories of three killed nodes of a release start with this build, and answer as that release did.
func TestDataOfEachRelease(t *testing.T) {
	t.Parallel()
	forEachRelease(t, earlierReleases(t), func(t *testing.T, version string, answers []*block) {
		c := e2e.NewCluster(t, 3, nil)
		c.Env = releaseSettings
		unpackRelease(t, version, "node", c.Dir)
		e2e.Start(t, c, c.Nodes...)
		awaitHints(t, c)
		askAll(t, c, answers, compareAnswer)
	})
}

// The backup of a release is restored into an empty node, which then answers as that release did.
func TestBackupOfEachRelease(t *testing.T) {
	t.Parallel()
	withBackups := slices.DeleteFunc(earlierReleases(t), func(version string) bool { return version == firstRelease })
	forEachRelease(t, withBackups, func(t *testing.T, version string, answers []*block) {
		c := e2e.NewCluster(t, 1, nil)
		c.Env = releaseSettings
		unpackRelease(t, version, "backup", c.Dir)
		n := c.Nodes[0]
		e2e.Start(t, c, n)
		e2e.Operate(t, 0, "Restored", "restore", filepath.Join(c.Dir, "backup"), "--roles", e2e.HostFlag(n))
		e2e.Until(t, "the materialized view is built", func() bool {
			return len(e2e.Ask(t, n, consistency.One, "SELECT view_name FROM system.built_views")) > 0
		})
		askAll(t, c, slices.DeleteFunc(answers, func(b *block) bool { return b.has("not-in-backup") }), compareAnswer)
	})
}

// firstRelease has no backups and no roles.
const firstRelease = "0.1.0"

// earlierReleases returns the versions in the changelog, the newest first, without the one in the making.
func earlierReleases(t *testing.T) (versions []string) {
	for line := range strings.Lines(readText(t, e2e.Repository+"/CHANGELOG.md")) {
		if version, ok := strings.CutPrefix(line, "## "); ok {
			versions = append(versions, strings.TrimSpace(version))
		}
	}
	return versions[1:]
}

// forEachRelease runs a subtest for each release. The default tier has only the oldest and the newest.
func forEachRelease(t *testing.T, versions []string, test func(t *testing.T, version string, answers []*block)) {
	if testscale.IsQuick() {
		versions = []string{versions[0], versions[len(versions)-1]}
	}
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			test(t, version, parseBlocks(readText(t, filepath.Join(releasesFolder, version+".txt"))))
		})
	}
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	mustDo(t, err)
	return string(text)
}

// unpackRelease extracts the files of a release's archive whose paths begin with a prefix.
func unpackRelease(t *testing.T, version, prefix, into string) {
	packed := readText(t, filepath.Join(releasesFolder, version+".tar.zst"))
	plain, err := zstd.NewReader(strings.NewReader(packed))
	mustDo(t, err)
	defer plain.Close()
	archive := tar.NewReader(plain)
	for {
		entry, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		mustDo(t, err)
		if !strings.HasPrefix(filepath.Clean(entry.Name), prefix) {
			continue
		}
		path := filepath.Join(into, entry.Name)
		if entry.Typeflag == tar.TypeDir {
			mustDo(t, os.Mkdir(path, 0o700))
			continue
		}
		content, err := io.ReadAll(archive)
		mustDo(t, err)
		mustDo(t, os.WriteFile(path, content, 0o600))
	}
}

// awaitHints waits until the first node has delivered the hints that it holds for the third. Call it before reading
// kept.hinted, because read repair would deliver the same rows.
func awaitHints(t *testing.T, c *localcluster.Cluster) {
	first, third := c.Nodes[0], c.Nodes[2]
	e2e.Until(t, "the third node has the hinted writes", func() bool {
		return e2e.CounterOf(t, first, "nodedb_hints_delivered_total") > 0 &&
			e2e.Replica(t, third, "kept", "hinted") == e2e.Replica(t, first, "kept", "hinted")
	})
}

// answerHandler receives a node's answer to a step, and the error behind a refusal.
type answerHandler func(t *testing.T, n *localcluster.Node, s *step, answer []string, err error)

func compareAnswer(t *testing.T, n *localcluster.Node, s *step, answer []string, err error) {
	if !slices.Equal(answer, s.answer) {
		t.Errorf("through node %d: %s\n got %q\nwant %q\nerror: %v", n.Index, s.request, answer, s.answer, err)
	}
}

// askAll plays the blocks in their order: a block that changes data or logs in through the first node, and any other
// block through each node.
func askAll(t *testing.T, c *localcluster.Cluster, blocks []*block, handle answerHandler) {
	for _, b := range blocks {
		if b.has("role") && c.Connect.User == "" {
			requireLogins(t, c)
		}
		nodes := c.Nodes
		if b.has("once") || b.has("role") {
			nodes = nodes[:1]
		}
		for _, n := range nodes {
			ask := connect(t, n, b, consistency.Quorum)
			for i := range b.steps {
				answer, err := ask(b.steps[i].request)
				handle(t, n, &b.steps[i], answer, err)
			}
		}
	}
}

// requireLogins restarts the first node with authentication and authorization.
func requireLogins(t *testing.T, c *localcluster.Cluster) {
	n := c.Nodes[0]
	e2e.Kill(t, n)
	n.Flags = map[string]string{"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer"}
	c.Connect.User, c.Connect.Password = "boss", "boss"
	e2e.Start(t, c, n)
}
