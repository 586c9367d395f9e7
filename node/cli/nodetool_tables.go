package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

func tablesQuery(names []string) string { return "?" + url.Values{"table": names}.Encode() }

// qualified reads KEYSPACE TABLE...
func qualified(args cli.Args) (names []string) {
	if args.Len() < 2 {
		return args.Slice()
	}
	for _, table := range args.Tail() {
		names = append(names, args.First()+"."+table)
	}
	return names
}

// tableArguments returns the arguments of a verb that begins with KEYSPACE TABLE. One argument with the table's whole
// name may take the place of those two.
func tableArguments(c *cli.Context) []string {
	if table, err := dbname.ParseTable("", c.Args().First()); err == nil {
		return append([]string{table.Keyspace(), table.Name}, c.Args().Tail()...)
	}
	return c.Args().Slice()
}

// post is a verb that says nothing when it is done.
func post(path string) func(*cli.Context, remote.Node) error {
	return func(c *cli.Context, n remote.Node) error {
		var answer any
		if err := n.Call(c.Context, http.MethodPost, path+tablesQuery(qualified(c.Args())), nil, &answer); err != nil {
			return err
		}
		return printResult(c, answer, func() {})
	}
}

func tableHistograms(c *cli.Context, n remote.Node) error {
	var all api.Histograms
	if err := n.Call(c.Context, http.MethodGet, "/v1/node/histograms"+tablesQuery(qualified(c.Args())), nil, &all); err != nil {
		return err
	}
	return printResult(c, all, func() {
		const line = "%-10s%18v%18v%18v%18v%18v\n"
		for _, t := range all.Tables {
			stdout.Printf("%s/%s histograms\n", t.Keyspace, t.Table)
			stdout.Printf(line, "Percentile", "Read Latency", "Write Latency", "SSTables", "Partition Size", "Cell Count")
			stdout.Printf(line, "", "(micros)", "(micros)", "", "(bytes)", "")
			for i, label := range []string{"50%", "75%", "95%", "98%", "99%", "Min", "Max"} {
				of := func(p api.Percentiles) int64 { return []int64{p.P50, p.P75, p.P95, p.P98, p.P99, p.Min, p.Max}[i] }
				stdout.Printf(line, label, fmt.Sprint(of(t.Reads), ".00"), fmt.Sprint(of(t.Writes), ".00"), "NaN", of(t.Bytes), of(t.Cells))
			}
			stdout.Println()
		}
	})
}

func refresh(c *cli.Context, n remote.Node) error {
	args := append(tableArguments(c), "", "", "") // those that are left out are empty
	keyspace, table, folder := args[0], args[1], args[2]
	if table == "" || args[3] != "" {
		return usageWithHelp(c, "refresh requires KEYSPACE TABLE")
	}
	all, err := remote.Get[api.Settings](c.Context, n, "/v1/settings")
	if err != nil {
		return err
	}
	var to session.Options
	for _, s := range all.Settings {
		if s.Name == "native_transport_port" {
			to.Hosts = []string{n.WithPort(s.Value)}
		}
	}
	folder = cmp.Or(folder, filepath.Join(all.Data, "upload", keyspace, url.PathEscape(table)))
	done, err := migrate.Refresh(c.Context, to, keyspace, table, folder)
	if err != nil {
		return err
	}
	return printResult(c, done, func() {
		stdout.Println(strings.Join(append(done.Notes, fmt.Sprintf("Loaded %d rows; the files in %s can be deleted.", done.Rows, folder)), "\n"))
	})
}

func endpoints(c *cli.Context, n remote.Node) error {
	a := tableArguments(c)
	if len(a) != 3 {
		return usageWithHelp(c, "getendpoints requires KEYSPACE TABLE KEY")
	}
	e, err := remote.Get[api.Endpoints](c.Context, n, "/v1/endpoints/"+url.PathEscape(a[0])+"/"+url.PathEscape(a[1])+"?key="+url.QueryEscape(a[2]))
	if err != nil {
		return err
	}
	show, err := addressFormat(c, n)
	if err != nil {
		return err
	}
	for i := range e.Addresses {
		e.Addresses[i] = show(e.Addresses[i])
	}
	return printResult(c, e, func() { stdout.Println(strings.Join(e.Addresses, "\n")) })
}

func nodetoolRepair(c *cli.Context, n remote.Node) error {
	info, err := nodeInfo(c, n)
	if err != nil {
		return err
	}
	if err := checkRepairScope(c, &info); err != nil {
		return err
	}
	if c.Bool("paxos-only") {
		stdout.Println("Nothing to repair: lightweight transactions need no repair of their own in nodedb.")
		return nil
	}
	someDown := slices.ContainsFunc(info.Members, func(m api.MemberInfo) bool { return states[m.State].status == "Down" })
	return repairTables(c, n, qualified(c.Args()), c.Bool("force") && someDown)
}

// repairTables repairs tables one after the other. If partly is set, replicas that weren't compared are only reported.
func repairTables(c *cli.Context, n remote.Node, names []string, partly bool) error {
	query, done := "", "Repair completed successfully"
	if c.Bool("preview") || c.Bool("validate") {
		query, done = "?verify=true", "Preview completed, nothing was changed"
	}
	all, err := remote.Get[api.TableStats](c.Context, n, "/v1/node/tables"+tablesQuery(names))
	for _, t := range all.Tables {
		name := all.FullNames.Of(fullName(t))
		lines, err := n.Open(c.Context, http.MethodPost, "/v1/repair/"+t.Keyspace+"/"+url.PathEscape(t.Table)+query, nil)
		if err != nil {
			return err
		}
		p, err := api.FollowRepair(lines, stderr, false)
		if err = errors.Join(err, lines.Close()); err != nil {
			return err
		}
		if len(p.Problems) > 0 {
			problem := fmt.Errorf("%s: not all replicas were compared: %s", name, p.Problems[0])
			if !partly {
				return problem
			}
			stderr.Println(problem)
		}
		if err := printResult(c, p, func() {
			stdout.Printf("%s: %s, %d rows differed\n", done, name, p.Rows)
		}); err != nil {
			return err
		}
	}
	return err
}

func topPartitions(c *cli.Context, n remote.Node) error {
	if c.Bool("list") || c.Bool("stop") {
		stdout.Println("There are no scheduled sampling jobs.")
		return nil
	}
	samplers := strings.Split(strings.ToLower(cmp.Or(c.String("a"), "reads,writes")), ",")
	if slices.ContainsFunc(samplers, func(s string) bool { return s != "reads" && s != "writes" }) {
		return notSupported("a "+c.String("a"), "the samplers are READS and WRITES")
	}
	args, millis := tableArguments(c), "10000"
	if len(args) == 3 {
		millis = cmp.Or(args[2], millis)
	} else if len(args) != 0 {
		return usageWithHelp(c, "toppartitions accepts KEYSPACE TABLE MILLISECONDS, or no arguments")
	}
	hot, err := remote.Get[api.Hot](c.Context, n, "/v1/hot?top=100&for="+url.QueryEscape(millis)+"ms")
	if err != nil {
		return err
	}
	hot.Partitions = slices.DeleteFunc(hot.Partitions, func(p api.HotPartition) bool {
		return len(args) > 0 && p.Table != args[0]+"."+args[1]
	})
	return printResult(c, hot, func() {
		for i, what := range []string{"reads", "writes"} {
			if !slices.Contains(samplers, what) {
				continue
			}
			count := func(p api.HotPartition) int64 { return [...]int64{p.Reads, p.Writes}[i] }
			slices.SortStableFunc(hot.Partitions, func(a, b api.HotPartition) int { return cmp.Compare(count(b), count(a)) })
			stdout.Printf("Frequency of %s by partition:\n\tTable\tPartition\tCount\n", what)
			for _, p := range hot.Partitions[:min(c.Uint("k"), uint(len(hot.Partitions)))] {
				if count(p) > 0 {
					stdout.Printf("\t%s\t%q\t%d\n", hot.FullNames.Of(p.Table), p.Partition, count(p))
				}
			}
		}
	})
}
