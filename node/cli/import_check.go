package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// usableDiskPercent of the free space may be filled by an import. The rest is for compaction.
const usableDiskPercent = 85

// importCheck is the result of `nodedb import --check`.
type importCheck struct {
	*migrate.Report
	FreeBytes *uint64 `json:"free_bytes"` // in the data directories of the target's nodes; nil if unknown
}

func runImportCheck(ctx context.Context, c *cli.Context, o migrate.Options) error {
	var result importCheck
	err := withTemporaryNode(ctx, func(ctx context.Context, scratch session.Options) (err error) {
		result.Report, err = migrate.Check(ctx, o, scratch)
		return err
	})
	if errors.Is(err, migrate.ErrOptions) {
		return usage("%v", err)
	}
	if err != nil {
		return err
	}
	var spaces api.Tablespaces
	host, _, _ := config.SplitAddress(cmp.Or(c.Args().Get(1), c.String("host"))) // its port is that of CQL
	if err := getJSON(c, host, "/v1/tablespaces", &spaces); err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("the target's free disk space is unknown (see --http-port): %v", err))
	} else {
		result.compareDisk(&spaces)
	}
	if err := printResult(c, result, result.print); err != nil || len(result.Problems) == 0 {
		return err
	}
	return cli.Exit("", exitFault)
}

// withTemporaryNode runs a node in memory and on free loopback ports, for the duration of use. The node requires a
// password, so that the machine's other users cannot query it.
func withTemporaryNode(ctx context.Context, use func(context.Context, session.Options) error) error {
	dir, err := os.MkdirTemp("", "nodedb-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	cfg, err := config.Load("", config.Ephemeral(), map[string]string{"data": dir, "authenticator": "PasswordAuthenticator"})
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	logins := make(chan wire.ClientOptions, 1)
	n, err := node.Start(ctx, node.Options{
		Config: cfg, FS: disk.Memory(), Release: version(), Logger: slog.New(slog.DiscardHandler),
		Progress: func(string) {}, Fatal: fail,
		Administrator: func(name, password string) {
			logins <- wire.ClientOptions{Stranger: true, User: name, Password: password}
		},
	})
	if err != nil {
		return fmt.Errorf("starting a temporary node in memory: %w", err)
	}
	defer func() { _ = n.Close(context.Background()) }() // it has nothing to keep
	select {
	case login := <-logins:
		return use(ctx, session.Options{Hosts: []string{n.Endpoints().CQL}, Connect: login})
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// compareDisk compares the estimate with the target's free space.
func (r *importCheck) compareDisk(spaces *api.Tablespaces) {
	var free uint64
	for _, t := range spaces.Tablespaces {
		if t.Name == schema.DefaultTablespace {
			free += t.FreeBytes
		}
	}
	r.FreeBytes = &free
	if len(spaces.Unheard) > 0 {
		r.Notes = append(r.Notes, "the free disk space leaves out the nodes that did not answer: "+
			strings.Join(spaces.Unheard, ", "))
	}
	if needed := uint64(r.NeededBytes); needed > free/100*usableDiskPercent {
		r.Problems = append(r.Problems, fmt.Sprintf("the data may not fit: %s before compression is over %d%% of the "+
			"free %s. Add disks or nodes, or import one table to see how well it compresses",
			humanize.IBytes(needed), usableDiskPercent, humanize.IBytes(free)))
	}
}

func (r *importCheck) print() {
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"table", "estimated size", "replicas"})
	for _, t := range r.Tables {
		out.AppendRow(table.Row{t.Table, humanize.IBytes(uint64(t.Bytes)), t.Replicas})
	}
	stdout.Println(out.Render())
	for _, note := range r.Notes {
		stdout.Println("note:", note)
	}
	for _, care := range r.Care {
		stdout.Println(care)
	}
	for _, problem := range r.Problems {
		stdout.Println("problem:", problem)
	}
	if r.Roles != nil {
		stdout.Println(rolesSummary(r.Roles))
	}
	free := "an unknown amount"
	if r.FreeBytes != nil {
		free = humanize.IBytes(*r.FreeBytes)
	}
	stdout.Printf("disk: the import needs about %s before compression, and the target has %s free\n",
		humanize.IBytes(uint64(r.NeededBytes)), free)
	stdout.Printf("%d tables checked, %d problems; nothing was written\n", len(r.Tables), len(r.Problems))
}
