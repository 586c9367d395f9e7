package cli

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var mockAnswers = map[string]string{
	"/v1/node": `{"host_id": "a", "release": "r1", "read_micros": {"p50": 7}, "ranges": [{"start": "1", "end": "2", "replicas": ["a"]}],
		"members": [{"host_id": "a", "address": "127.0.0.1", "dc": "dc1", "rack": "r", "state": "up", "positions": ["2"]}]}`,
	"/v1/node/tables": `{"tables": [{"keyspace": "k", "table": "small", "bytes": 1}, {"keyspace": "k", "table": "large", "bytes": 2048}]}`,
	"/v1/settings": `{"settings": [{"name": "storage_port", "value": "7000"}, {"name": "max_hint_window", "value": "3h"},
		{"name": "stream_throughput_outbound", "value": "24MiB"}, {"name": "tables_warn_threshold", "value": "9"},
		{"name": "allow_filtering_enabled", "value": "true"}]}`,
	"/v1/snapshots": `{"snapshots": [{"name": "old", "taken": "2020-01-01T00:00:00Z", "tables": ["k.t"]},
		{"name": "both", "taken": "2999-01-01T00:00:00Z", "expires": "2999-02-01T00:00:00Z", "tables": ["k.t", "other.t"]}]}`,
	"/v1/repair/k/small": `{"ended": true}`,
	"/v1/repair/k/large": `{"ended": true}`,
}

// mockNodetool returns a function that runs nodetool against a mock node. Its result is the output, then the requests
// that would change something, then the error.
func mockNodetool(t *testing.T) func(args ...string) string {
	t.Setenv("HOME", t.TempDir())
	var mu sync.Mutex
	var requests string
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if r.Method != http.MethodGet {
			requests += r.Method + " " + r.URL.RequestURI() + "\n"
		}
		answer, ok := mockAnswers[r.URL.Path]
		if !ok {
			answer = "{}"
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(node.Close)
	_, port, _ := net.SplitHostPort(node.Listener.Addr().String())
	t.Setenv("NODEDB_HTTP_PORT", port)
	stdout, stderr, dir := os.Stdout, os.Stderr, t.TempDir()
	program := Program{Me: &me, Interruptible: func() (context.Context, context.CancelFunc) { return context.WithCancel(t.Context()) }}
	return func(args ...string) string {
		out, err := os.Create(filepath.Join(dir, "out"))
		if err != nil {
			t.Fatal(err)
		}
		os.Stdout, os.Stderr = out, out
		app := &cli.App{Commands: []*cli.Command{NodetoolCommand(program)}, ExitErrHandler: func(*cli.Context, error) {}}
		failure := app.Run(append([]string{"nodedb", "nodetool"}, args...))
		os.Stdout, os.Stderr = stdout, stderr
		_ = out.Close()
		printed, _ := os.ReadFile(out.Name())
		mu.Lock()
		defer mu.Unlock()
		result := string(printed) + requests
		if requests = ""; failure != nil {
			result += "error: " + failure.Error()
		}
		return result
	}
}

// Every option of Cassandra's nodetool runs, or is one of those that are refused with a reason.
func TestNodetoolKnowsAllOptions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	run := mockNodetool(t)
	list, err := os.ReadFile("../../testdata/nodetool/options.txt")
	passwords := filepath.Join(t.TempDir(), "passwords")
	if err != nil || os.WriteFile(passwords, []byte("ann secret\n"), 0o600) != nil {
		t.Fatal("no list of options, or no file of passwords:", err)
	}
	values := map[string]string{
		"-h --host -hosts --in-hosts": "127.0.0.1", "-pwf --password-file": passwords + " -u ann", "-F --format": "json",
		"-u --username": "ann -pw secret", "-pw --password": "secret -u ann", "-dc --in-dc": "dc1", "-c --category": "flags",
		"tablestats-s --sort": "table_name", "tablestats-t --top": "1 -s table_name", "toppartitions-a": "READS",
		"-cf --column-family --table": "t k", "--ttl --older-than": "3d", "--older-than-timestamp": "2022-12-03T10:15:30Z",
	}
	refused := strings.Fields(`toppartitions-i toppartitions--interval compact-st compact--start-token compact-et compact--end-token
		compact--partition compact--user-defined repair-st repair--start-token repair-et repair--end-token repair-pl repair--pull
		repair-tr repair--trace setstreamthroughput-e setstreamthroughput--entire-sstable-throughput rebuild-s rebuild--sources
		rebuild-ts rebuild--tokens`)
	for line := range strings.Lines(string(list)) {
		words := strings.Fields(strings.Replace(line, "*", "status", 1))
		if words[0] == "#" {
			continue
		}
		verb, option, command := words[0], words[1], strings.Join(words, " ")
		for options, value := range values {
			if names := strings.Fields(options); slices.Contains(names, option) || slices.Contains(names, verb+option) {
				command = strings.Replace(command, "VALUE", value, 1)
			}
		}
		command = strings.Replace(command, "VALUE", "1", 1)
		if verb == "setstreamthroughput" {
			command += " 5"
		} else if verb == "clearsnapshot" && strings.HasPrefix(option, "--older") {
			command += " --all"
		}
		got := run(strings.Fields(command)...)
		if slices.Contains(refused, verb+option) != strings.Contains(got, "error: ") || strings.Contains(got, "error: ") && !strings.Contains(got, "is not supported: ") {
			t.Errorf("nodetool %s: %s", command, got)
		}
	}
}

func TestNodetoolOptionsTakeEffect(t *testing.T) {
	run := mockNodetool(t)
	for command, want := range map[string]string{
		"statusbinary":                           `^running\n$`,
		"statushandoff":                          `^Hinted handoff is running\n$`,
		"-pp status":                             `UN  127.0.0.1:7000 `,
		"status -r":                              `UN  localhost`,
		"info -T":                                `Token +: 2\n`,
		"proxyhistograms":                        `50% +7.00 `,
		"describering k":                         `start_token:1, end_token:2, endpoints:\[127.0.0.1\].*datacenter:dc1`,
		"cfstats -s space_used_live -t 1 -H":     `tables: 1\n(?s:.*)large\n.*2.0 KiB`,
		"tablestats -i k.large -F yaml":          `^k:\n  tables:\n    small:\n(      .*\n)+total_number_of_tables: 1\n$`,
		"tablestats -s read_latency":             `is not supported: the keys are`,
		"snapshot -t x -kt k.a,k.b --ttl 2d":     `POST /v1/snapshots/x/take\?table=k.a&table=k.b&ttl=48h`,
		"snapshot -t x -cf a --table b k":        `take\?table=k.a&table=k.b&`,
		"clearsnapshot -t old --tag both -t old": `both\nDELETE /v1/snapshots/old\nDELETE /v1/snapshots/both\n$`,
		"clearsnapshot --all --older-than=":      `^error: --older-than has an empty value`,
		"clearsnapshot -t old --older-than=":     `^error: --older-than has an empty value`,
		"listsnapshots -nt":                      `time\nold .*\n$`,
		"clearsnapshot --all --older-than 1d":    `^Cleared: old\nDELETE /v1/snapshots/old\n$`,
		"clearsnapshot -t old other":             `^Cleared: none\n$`,
		"clearsnapshot --all k":                  `^error: nothing was cleared: snapshot both also holds other.t`,
		"repair -prv k":                          `POST /v1/repair/k/small\?verify=true`,
		"repair -dc dc2":                         `^error: --in-dc is not supported`,
		"repair --paxos-only":                    `^Nothing to repair.*\n$`,
		"rebuild -ks k dc1":                      `POST /v1/repair/k/small\n`,
		"rebuild nowhere":                        `^error: there is no datacenter`,
		"getstreamthroughput -m":                 `: 24 MiB/s`,
		"setstreamthroughput -m 2":               `value=2097152`,
		"getguardrailsconfig -c flags":           `^allow_filtering_enabled +true\n$`,
		"decommission":                           `POST /v1/ring/a/decommission\n`,
		"removenode b":                           `DELETE /v1/ring/b\n`,
		"removenode status":                      `No token removals`,
		"toppartitions -a WRITES -s 9 k small 1": `^nodedb: warning: -s has no effect.*\nFrequency of writes.*\n.*\n$`,
		"tpstats -F json":                        `^{}\n`,
	} {
		if got := run(strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("nodetool %s:\n%s\nwant %s", command, got, want)
		}
	}
}
