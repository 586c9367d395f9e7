package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/goccy/go-yaml"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
)

func tableStatsOptions() []cli.Flag {
	return []cli.Flag{
		humanOption(), valueOption("format F", "output `FORMAT`: json or yaml"), switchOption("i", "show all tables but those named"),
		valueOption("sort s", "sort by `KEY`: "+sortKeyNames()), &cli.UintFlag{Name: "top", Aliases: []string{"t"}, Usage: "the first `N` by --sort"},
		switchOption("sstable-location-check l", noEffect("there is one data directory")),
	}
}

// spaceUsed is Cassandra's figure for a table, which counts only the SSTables.
func spaceUsed(t api.TableStat) uint64 { return t.Bytes - t.MemtableBytes }

func byBytes(a, b api.TableStat) int { return cmp.Compare(spaceUsed(b), spaceUsed(a)) }

const (
	meanTombstonesKey = "average_tombstones_per_slice_last_five_minutes"
	maxTombstonesKey  = "maximum_tombstones_per_slice_last_five_minutes"
)

// sortKeys are those of Cassandra's keys whose figures exist here. Figures descend.
var sortKeys = map[string]func(a, b api.TableStat) int{
	"space_used_live":                byBytes,
	"space_used_total":               byBytes,
	"number_of_partitions_estimate":  func(a, b api.TableStat) int { return cmp.Compare(b.Partitions, a.Partitions) },
	"compacted_partition_mean_bytes": func(a, b api.TableStat) int { return cmp.Compare(b.MeanBytes, a.MeanBytes) },
	"table_name":                     func(a, b api.TableStat) int { return cmp.Compare(a.Table, b.Table) },
	"full_name":                      func(a, b api.TableStat) int { return cmp.Compare(fullName(a), fullName(b)) },

	"compacted_partition_maximum_bytes": func(a, b api.TableStat) int { return cmp.Compare(b.MaxBytes, a.MaxBytes) },
	meanTombstonesKey:                   func(a, b api.TableStat) int { return cmp.Compare(b.Tombstones.Mean, a.Tombstones.Mean) },
	maxTombstonesKey:                    func(a, b api.TableStat) int { return cmp.Compare(b.Tombstones.Max, a.Tombstones.Max) },
}

func sortKeyNames() string { return strings.Join(slices.Sorted(maps.Keys(sortKeys)), ", ") }

func fullName(t api.TableStat) string { return t.Keyspace + "." + t.Table }

// chosenTables returns the tables that the arguments and options of tablestats select, in their order.
func chosenTables(c *cli.Context, n remote.Node) ([]api.TableStat, error) {
	order, names := sortKeys[c.String("sort")], c.Args().Slice()
	switch {
	case c.IsSet("sort") && order == nil:
		return nil, notSupported("sort "+c.String("sort"), "the keys are "+sortKeyNames())
	case c.IsSet("top") && order == nil:
		return nil, usageWithHelp(c, "--top requires --sort")
	case c.Bool("i"):
		names = nil
	}
	all, err := remote.Get[api.TableStats](c.Context, n, "/v1/node/tables"+tablesQuery(names))
	if c.Bool("i") {
		all.Tables = slices.DeleteFunc(all.Tables, func(t api.TableStat) bool {
			return slices.Contains(c.Args().Slice(), t.Keyspace) || slices.Contains(c.Args().Slice(), fullName(t)) ||
				slices.Contains(c.Args().Slice(), all.FullNames.Of(fullName(t)))
		})
	}
	if order != nil {
		slices.SortStableFunc(all.Tables, order)
	}
	if top := c.Uint("top"); top > 0 && top < uint(len(all.Tables)) {
		all.Tables = all.Tables[:top]
	}
	return all.Tables, err
}

func formatSize(c *cli.Context, bytes uint64) string {
	if c.Bool("human-readable") {
		return humanize.IBytes(bytes)
	}
	return fmt.Sprint(bytes)
}

func tableStats(c *cli.Context, n remote.Node) error {
	format := c.String("format")
	if format != "" && format != "json" && format != "yaml" {
		return usageWithHelp(c, "--format accepts json or yaml, got %q", format)
	}
	tables, err := chosenTables(c, n)
	switch {
	case err != nil:
		return err
	case format == "json":
		return printJSON(statsDocument(c, tables))
	case format == "yaml":
		return yaml.NewEncoder(stdout).Encode(statsDocument(c, tables))
	}
	return printResult(c, api.TableStats{Tables: tables}, func() {
		stdout.Println("Total number of tables:", len(tables))
		for i, t := range tables {
			if i == 0 || t.Keyspace != tables[i-1].Keyspace {
				stdout.Println("----------------\nKeyspace:", t.Keyspace)
			}
			stdout.Printf("\t\tTable: %s\n\t\tSpace used (live): %s\n", t.Table, formatSize(c, spaceUsed(t)))
			stdout.Printf("\t\tNumber of partitions (estimate): %d\n\t\tCompacted partition mean bytes: %d\n", t.Partitions, t.MeanBytes)
			printDeadData(c, &t)
			stdout.Printf("\t\tMemtable data size: %s\n", formatSize(c, t.MemtableBytes))
			stdout.Println()
		}
	})
}

func printDeadData(c *cli.Context, t *api.TableStat) {
	stdout.Printf("\t\tCompacted partition maximum bytes: %d\n", t.MaxBytes)
	stdout.Printf("\t\tAverage tombstones per slice (last five minutes): %.1f\n", t.Tombstones.Mean)
	stdout.Printf("\t\tMaximum tombstones per slice (last five minutes): %d\n", t.Tombstones.Max)
	if t.Counted == nil {
		return
	}
	stdout.Printf("\t\tLive data (uncompressed): %s\n", formatSize(c, uint64(t.LiveBytes)))
	stdout.Printf("\t\tDead data (uncompressed): %s\n", formatSize(c, uint64(t.DeadBytes)))
	list := func(by string, top []api.TopPartition, format func(int64) string) {
		for i, p := range top {
			if i == 0 {
				stdout.Printf("\t\tTop partitions by %s (last update: %s):\n", by, t.Counted.Format(time.RFC3339))
			}
			quoted := strconv.Quote(p.Key) // a key may have control characters
			stdout.Printf("\t\t  %-20s %s\n", quoted[1:len(quoted)-1], format(p.Value))
		}
	}
	if t.Top != nil {
		list("size", t.Top.Bytes, func(n int64) string { return formatSize(c, uint64(n)) })
		list("tombstone count", t.Top.Tombstones, func(n int64) string { return strconv.FormatInt(n, 10) })
	}
}

// statsDocument has the structure and the names of Cassandra's tablestats -F.
func statsDocument(c *cli.Context, tables []api.TableStat) map[string]any {
	document := map[string]any{"total_number_of_tables": len(tables)}
	byKeyspace := map[string]map[string]any{}
	for _, t := range tables {
		if byKeyspace[t.Keyspace] == nil {
			byKeyspace[t.Keyspace] = map[string]any{}
			document[t.Keyspace] = map[string]any{"tables": byKeyspace[t.Keyspace]}
		}
		sizes, tombstones := map[string]string{}, map[string]int64{}
		if t.Top != nil {
			for _, p := range t.Top.Bytes {
				sizes[p.Key] = formatSize(c, uint64(p.Value))
			}
			for _, p := range t.Top.Tombstones {
				tombstones[p.Key] = p.Value
			}
		}
		byKeyspace[t.Keyspace][t.Table] = map[string]any{
			"space_used_live": formatSize(c, spaceUsed(t)), "space_used_total": formatSize(c, spaceUsed(t)),
			"memtable_data_size":            formatSize(c, t.MemtableBytes),
			"number_of_partitions_estimate": t.Partitions, "compacted_partition_mean_bytes": t.MeanBytes,
			"compacted_partition_maximum_bytes": t.MaxBytes,
			meanTombstonesKey:                   t.Tombstones.Mean, maxTombstonesKey: t.Tombstones.Max,
			"top_size_partitions": sizes, "top_tombstone_partitions": tombstones,
			"uncompressed_live_bytes": t.LiveBytes, "uncompressed_dead_bytes": t.DeadBytes,
		}
	}
	return document
}

func printProxyHistograms(_ *cli.Context, info *api.Info) {
	const line = "%-10s%19v%19v%19v%19v%19v%19v\n"
	const unit = "(micros)"
	stdout.Println("proxy histograms")
	stdout.Printf(line, "Percentile", "Read Latency", "Write Latency", "Range Latency", "CAS Read Latency", "CAS Write Latency", "View Write Latency")
	stdout.Printf(line, "", unit, unit, unit, unit, unit, unit)
	for i, label := range []string{"50%", "75%", "95%", "98%", "99%", "Min", "Max"} {
		of := func(p api.Percentiles) string {
			return fmt.Sprint([]int64{p.P50, p.P75, p.P95, p.P98, p.P99, p.Min, p.Max}[i], ".00")
		}
		stdout.Printf(line, label, of(info.Reads), of(info.Writes), "NaN", "NaN", "NaN", "NaN")
	}
	stdout.Println()
}

// printRunning answers for a service that runs for as long as the node answers.
func printRunning(*cli.Context, *api.Info) { stdout.Println("running") }

func handoffStatus(c *cli.Context, n remote.Node) error {
	s, err := getSetting(c, n, "max_hint_window")
	if err != nil {
		return err
	}
	state := "running"
	if window, err := time.ParseDuration(s.Value); err == nil && window == 0 {
		state = "not running"
	}
	return printResult(c, state, func() { stdout.Println("Hinted handoff is", state) })
}
