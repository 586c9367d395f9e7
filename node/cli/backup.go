package backup

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/remote"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Summary is what the commands tell of a backup.
type Summary struct {
	ID       string   `json:"id"`
	Cluster  string   `json:"cluster"`
	Nodes    int      `json:"nodes"`
	Without  []string `json:"without,omitempty"`
	Tables   []string `json:"tables"`
	Bytes    int64    `json:"bytes"`
	NewBytes int64    `json:"new_bytes"`      // that no earlier backup had
	Rows     int64    `json:"rows,omitempty"` // that were read, of all replicas
	Notes    []string `json:"notes,omitempty"`

	// RowCounts are those of all tables of a restore, and Counts those of each. They are nil if a note says why.
	*RowCounts
	Counts map[string]RowCounts `json:"counts,omitempty"`
}

func (m *manifest) summary() Summary {
	s := Summary{ID: m.ID, Cluster: m.state.Name, Nodes: len(m.Nodes), Without: m.Without, Tables: m.Tables}
	for _, p := range m.Nodes {
		for _, o := range p.Files {
			if s.Bytes += o.Bytes; o.Backup == m.ID {
				s.NewBytes += o.Bytes
			}
		}
	}
	return s
}

func (s Summary) String() string {
	text := fmt.Sprintf("%s: %s on %s of cluster %s, %s (%s new)", s.ID, english.Plural(len(s.Tables), "table", ""), english.Plural(s.Nodes, "node", ""), s.Cluster, size(s.Bytes), size(s.NewBytes))
	if len(s.Without) > 0 {
		text += ", without " + strings.Join(s.Without, ", ")
	}
	return text
}

const (
	places    = "PLACE is a folder on this machine, or s3://BUCKET/PREFIX with AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.\n\n"
	hosts     = "A HOST whose name could be a keyspace's or a table's goes by --host.\n"
	arguments = "PLACE [KEYSPACE[.TABLE]...]"
)

// tableName matches KEYSPACE[.TABLE].
var tableName = regexp.MustCompile(`^\w*(\.\w*)?$`)

// Commands are backup and restore.
func Commands(p remote.Program) []*cli.Command {
	throttle := &cli.StringFlag{Name: "throttle", Value: "128MiB", Usage: "at most so many `BYTES` a second; 0: no bound"}
	key := &cli.StringFlag{Name: "key-file", Usage: "all in PLACE is encrypted by the key in `FILE`: 64 hexadecimal digits", EnvVars: []string{"NODEDB_BACKUP_KEY_FILE"}}
	id := &cli.StringFlag{Name: "id", Usage: "the backup with this `ID` (default: the newest)"}
	scratch := &cli.StringFlag{Name: "scratch", Usage: "`FOLDER` with room for one node's files (default: the temporary one)"}
	return []*cli.Command{p.Command(&cli.Command{
		Name: "backup", Usage: "copy a running cluster to a folder or an S3 bucket; list and verify what is there", ArgsUsage: arguments + " [HOST]",
		Description: "All nodes take a snapshot. Files that PLACE doesn't have yet are copied, and read back.\n" + hosts + places + "Example: nodedb backup /mnt/backups 127.0.0.2 --keep 7",
		Flags: []cli.Flag{key, throttle,
			&cli.BoolFlag{Name: "plain", Usage: "without a key, though the nodes encrypt their data"},
			&cli.UintFlag{Name: "keep", Usage: "afterwards delete all but the newest `N` backups", DefaultText: "keep all"},
			&cli.StringFlag{Name: "snapshot", Usage: "copy the snapshot `NAME` that the nodes have, instead of a new one"},
			&cli.StringSliceFlag{Name: "without", Usage: "leave out the node at `ADDRESS`, which is down"}},
		Subcommands: []*cli.Command{
			p.Local(&cli.Command{Name: "list", Usage: "show the backups in a place", ArgsUsage: "PLACE", Description: places + "Example: nodedb backup list /mnt/backups", Flags: []cli.Flag{key}}, list),
			p.Local(&cli.Command{Name: "verify", Usage: "a restore drill without a cluster: check all files of a backup, read all rows, and plan its schema", ArgsUsage: arguments,
				Description: places + "Example: nodedb backup verify /mnt/backups", Flags: []cli.Flag{id, key, scratch, throttle}}, verify),
		},
	}, take), p.Command(&cli.Command{
		Name: "restore", Usage: "write a backup's tables into a cluster of any size", ArgsUsage: arguments + " [HOST]",
		Description: "Makes keyspaces, types, tables and indexes, and writes the rows with their timestamps and TTLs. If it is cut off, run it again.\n" + hosts + places +
			"Example: nodedb restore /mnt/backups shop.orders --as shop.orders_before",
		Flags: []cli.Flag{id, key, scratch, throttle,
			&cli.StringFlag{Name: "as", Usage: "under another `NAME`: KEYSPACE, or KEYSPACE.TABLE"},
			&cli.BoolFlag{Name: "merge", Usage: "into tables that exist, whose newer writes and deletions stay"},
			&cli.BoolFlag{Name: "roles", Usage: "roles and their permissions, too; one that exists keeps its password"},
			&cli.StringFlag{Name: "from-cluster", Usage: "the backup is of another cluster, with this `NAME`"}},
	}, restore)}
}

func storeOf(c *cli.Context) (store, error) {
	s, err := openStore(c.Args().First())
	if err != nil || !c.IsSet("key-file") {
		return s, err
	}
	return seal(s, c.String("key-file"))
}

func storeAndMeter(c *cli.Context) (store, *meter, error) {
	s, err := storeOf(c)
	if err != nil {
		return nil, nil, remote.Usage(c, "%v", err)
	}
	rate, err := humanize.ParseBytes(c.String("throttle"))
	if err != nil || rate > 0 && rate < 4<<10 {
		return nil, nil, remote.Usage(c, "--throttle: want 0, or a size from 4KiB such as 64MiB, got %q", c.String("throttle"))
	}
	if c.App.Metadata[remote.SharedProcess] != true {
		yield()
	}
	return s, &meter{rate: int64(rate)}, nil
}

func take(c *cli.Context, n remote.Node) error {
	n, names, err := n.Named(c, c.Args().Tail(), tableName)
	if err != nil {
		return err
	}
	t := taking{node: n, tables: names, snapshot: c.String("snapshot"), without: c.StringSlice("without"), plain: c.Bool("plain")}
	if t.store, t.meter, err = storeAndMeter(c); err != nil {
		return err
	}
	if t.snapshot != "" && len(t.tables) > 0 {
		return remote.Usage(c, "a snapshot is copied whole: name tables when you restore")
	}
	m, err := t.run(c.Context)
	if err != nil {
		return err
	}
	if err := remote.Show(c, m.summary(), func() { fmt.Println("Backup", m.summary()) }); err != nil || c.Uint("keep") == 0 {
		return err
	}
	return prune(c.Context, t.store, int(min(c.Uint("keep"), 1<<30)), m.ID)
}

func list(c *cli.Context) error {
	s, err := storeOf(c)
	if err != nil {
		return remote.Usage(c, "%v", err)
	}
	all, err := loadAll(c.Context, s)
	if err != nil {
		return err
	}
	summaries := []Summary{}
	for _, m := range all {
		summaries = append(summaries, m.summary())
	}
	return remote.Show(c, summaries, func() {
		for _, s := range summaries {
			fmt.Println(s)
		}
		if len(all) == 0 {
			fmt.Println("There is no backup in", c.Args().First())
		}
	})
}

// open finds the backup and the tables that a command names.
func (r *reading) open(c *cli.Context, names []string) (err error) {
	r.scratch = c.String("scratch")
	if r.store, r.meter, err = storeAndMeter(c); err != nil {
		return err
	}
	if r.manifest, err = choose(c.Context, r.store, c.String("id")); err != nil {
		return err
	}
	for _, name := range names {
		if !slices.ContainsFunc(r.Tables, func(has string) bool { return strings.HasPrefix(has+".", name+".") }) {
			return fmt.Errorf("backup %s has no %s; it has %.500s", r.ID, name, strings.Join(r.Tables, ", "))
		}
	}
	r.tables, err = node.TablesNamed(r.state.Catalog, names)
	r.tables = slices.DeleteFunc(r.tables, func(t *schema.Table) bool { return !slices.Contains(r.Tables, t.Keyspace+"."+t.Name) })
	if err == nil && len(r.tables) == 0 {
		return errors.New("the backup has no table of users")
	}
	return err
}

func verify(c *cli.Context) error {
	var r reading
	if err := r.open(c, c.Args().Tail()); err != nil {
		return err
	}
	planned, err := planRestore(request{id: r.ID, backup: r.state.Catalog, tables: r.tables, live: schema.Empty()})
	if err != nil {
		return fmt.Errorf("backup %s: %w", r.ID, err)
	}
	r.each = func(_ source, page []byte) error {
		return errors.Join(row.CheckPage(page), r.meter.pass(c.Context, len(page)))
	}
	if err := r.run(c.Context); err != nil {
		return err
	}
	s := r.summary()
	s.Rows, s.Notes = r.rows, planned.notes
	return remote.Show(c, s, func() {
		fmt.Printf("Backup %s\nAll files are whole; %s rows of all replicas were read. The schema can be restored.\n", s, humanize.Comma(s.Rows))
		for _, note := range s.Notes {
			fmt.Println(note)
		}
	})
}

func restore(c *cli.Context, n remote.Node) error {
	n, names, err := n.Named(c, c.Args().Tail(), tableName)
	if err != nil {
		return err
	}
	r := restoring{node: n, as: c.String("as"), merge: c.Bool("merge"), cluster: c.String("from-cluster"), roles: c.Bool("roles")}
	if r.roles && r.as != "" {
		return remote.Usage(c, "--roles goes without --as: permissions are for the names that tables had")
	}
	if err := r.open(c, names); err != nil {
		return err
	}
	if err := r.run(c.Context); err != nil {
		return err
	}
	s, advice := r.report(repeatedCommand(c, n))
	lines := append(slices.Clone(s.Notes), fmt.Sprintf("Restored from backup %s: %s", s.ID, strings.Join(s.Tables, ", ")))
	if s.RowCounts != nil {
		lines = append(lines, fmt.Sprintf("Rows written: %s. Hidden by newer writes or deletes: %s.", humanize.Comma(s.Written), humanize.Comma(s.Hidden)))
	}
	s.Notes = append(s.Notes, advice...)
	return remote.Show(c, s, func() { fmt.Println(strings.Join(append(lines, advice...), "\n")) })
}

// repeatedCommand is the beginning of another restore from the same destination into the same cluster, for a shell.
// It leaves out the password.
func repeatedCommand(c *cli.Context, n remote.Node) string {
	words := []string{"nodedb", "restore", c.Args().First(), "--host", n.Host}
	for _, flag := range []string{"http-port", "username", "tls-ca", "tls-cert", "tls-key", "key-file", "from-cluster", "scratch"} {
		if c.IsSet(flag) {
			words = append(words, "--"+flag, fmt.Sprint(c.Value(flag)))
		}
	}
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// plainWord matches what needs no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// report sums up a restore, and says for each table with hidden rows how to get them back with a repeated command.
func (r *restoring) report(command string) (s Summary, advice []string) {
	s = r.summary()
	s.Rows, s.Notes, s.Tables = r.rows, r.notes, nil
	if r.counts != nil {
		s.RowCounts, s.Counts = &RowCounts{}, map[string]RowCounts{}
	}
	for _, from := range r.tables {
		to := r.targets[from]
		s.Tables = append(s.Tables, to.String())
		counts, counted := r.counts[from]
		if !counted {
			continue
		}
		s.Counts[to.String()] = counts
		s.Written += counts.Written
		s.Hidden += counts.Hidden
		if counts.Hidden > 0 {
			how := "copy the rows that you want with INSERT … SELECT, which gives them new timestamps"
			if slices.ContainsFunc(from.Columns, func(c *schema.Column) bool { return c.Type.Kind == types.Counter }) {
				how = "add the values that you want with UPDATE"
			}
			advice = append(advice, fmt.Sprintf("%s hides %s of the backup's rows. To get them back, restore beside it, and %s:\n"+
				"  %s %s.%s --id %s --as %[1]s_restored", to, humanize.Comma(counts.Hidden), how, command, from.Keyspace, from.Name, r.ID))
		}
	}
	return s, advice
}
