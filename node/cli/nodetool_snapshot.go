package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
)

func takeSnapshot(c *cli.Context, n remote.Node) error {
	name, tables := cmp.Or(c.String("tag"), fmt.Sprint(time.Now().UnixMilli())), c.Args().Slice()
	if c.IsSet("table") {
		if len(tables) != 1 {
			return usageWithHelp(c, "--table goes with one KEYSPACE")
		}
		tables[0] += "." + c.String("table")
	}
	var s snapshot.Snapshot
	if err := n.Call(c.Context, http.MethodPost, "/v1/snapshots/"+url.PathEscape(name)+"/take"+tablesQuery(tables)+"&ttl="+c.Duration("ttl").String(), nil, &s); err != nil {
		return err
	}
	s.State = nil
	return printResult(c, s, func() { fmt.Println("Snapshot directory:", s.Name) })
}

func listSnapshots(c *cli.Context, n remote.Node) error {
	all, err := remote.Get[api.Snapshots](c.Context, n, "/v1/snapshots")
	if err != nil {
		return err
	}
	for i := range all.Snapshots {
		all.Snapshots[i].State = nil // it has the hashes of passwords
	}
	return printResult(c, all, func() {
		const line = "%-28s %-16s %-20s %-14s %-21s %s\n"
		if fmt.Println("Snapshot Details:"); len(all.Snapshots) == 0 {
			fmt.Println("There are no snapshots")
			return
		}
		fmt.Printf(line, "Snapshot name", "Keyspace name", "Column family name", "Snapshot size", "Creation time", "Expiration time")
		for _, s := range all.Snapshots {
			expires := ""
			if !s.Expires.IsZero() {
				expires = s.Expires.Format(time.RFC3339)
			}
			if len(s.Tables) == 0 {
				s.Tables = []string{"-.-"}
			}
			for _, name := range s.Tables {
				keyspace, table, _ := strings.Cut(name, ".")
				fmt.Printf(line, s.Name, keyspace, table, humanize.IBytes(uint64(s.Bytes())), s.Taken.Format(time.RFC3339), expires)
			}
		}
	})
}

func clearSnapshots(c *cli.Context, n remote.Node) error {
	if c.IsSet("tag") == c.Bool("all") {
		return usageWithHelp(c, "say -t NAME or --all")
	}
	all, err := remote.Get[api.Snapshots](c.Context, n, "/v1/snapshots")
	cleared := []string{}
	for _, s := range all.Snapshots {
		if c.Bool("all") || s.Name == c.String("tag") {
			cleared, err = append(cleared, s.Name), errors.Join(err, n.Call(c.Context, http.MethodDelete, "/v1/snapshots/"+s.Name, nil, nil))
		}
	}
	if err != nil {
		return err
	}
	return printResult(c, cleared, func() { fmt.Println("Cleared:", cmp.Or(strings.Join(cleared, ", "), "none")) })
}
