package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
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
			return usageWithHelp(c, "--table requires exactly one KEYSPACE")
		}
		tables = nil
		for table := range strings.SplitSeq(c.String("table"), ",") {
			tables = append(tables, c.Args().First()+"."+table)
		}
	}
	if c.IsSet("kt-list") {
		if len(tables) > 0 {
			return usageWithHelp(c, "--kt-list cannot be combined with a KEYSPACE argument")
		}
		tables = strings.Split(c.String("kt-list"), ",")
	}
	ttl, err := parsePeriod(c, "ttl")
	if err != nil {
		return err
	}
	var s snapshot.Snapshot
	if err := n.Call(c.Context, http.MethodPost, "/v1/snapshots/"+url.PathEscape(name)+"/take"+tablesQuery(tables)+"&ttl="+ttl.String(), nil, &s); err != nil {
		return err
	}
	s.State = nil
	return printResult(c, s, func() { stdout.Println("Snapshot directory:", s.Name) })
}

func listSnapshots(c *cli.Context, n remote.Node) error {
	all, err := remote.Get[api.Snapshots](c.Context, n, "/v1/snapshots")
	if err != nil {
		return err
	}
	if c.Bool("no-ttl") {
		all.Snapshots = slices.DeleteFunc(all.Snapshots, func(s snapshot.Snapshot) bool { return !s.Expires.IsZero() })
	}
	for i := range all.Snapshots {
		all.Snapshots[i].State = nil // it has the hashes of passwords
	}
	return printResult(c, all, func() {
		const line = "%-28s %-16s %-20s %-14s %-21s %s\n"
		if stdout.Println("Snapshot Details:"); len(all.Snapshots) == 0 {
			stdout.Println("There are no snapshots")
			return
		}
		stdout.Printf(line, "Snapshot name", "Keyspace name", "Column family name", "Snapshot size", "Creation time", "Expiration time")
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
				stdout.Printf(line, s.Name, keyspace, table, humanize.IBytes(uint64(s.Bytes())), s.Taken.Format(time.RFC3339), expires)
			}
		}
	})
}

// clearBefore returns the time before which snapshots are cleared; the zero time if no option gives one.
func clearBefore(c *cli.Context) (time.Time, error) {
	switch {
	case c.IsSet("older-than") && c.IsSet("older-than-timestamp"):
		return time.Time{}, usageWithHelp(c, "give only one of --older-than and --older-than-timestamp")
	case c.IsSet("older-than"):
		age, err := parsePeriod(c, "older-than")
		return time.Now().Add(-age), err
	case c.IsSet("older-than-timestamp"):
		before, err := time.Parse(time.RFC3339, c.String("older-than-timestamp"))
		if err != nil {
			return before, usageWithHelp(c, "--older-than-timestamp requires a time such as 2022-12-03T10:15:30Z")
		}
		return before, nil
	}
	return time.Time{}, nil
}

// snapshotsToClear returns the names that the options select. A snapshot is deleted as a whole, so it refuses one that
// has tables of other keyspaces beside those that are named.
func snapshotsToClear(c *cli.Context, n remote.Node) ([]string, error) {
	before, err := clearBefore(c)
	if err != nil {
		return nil, err
	}
	all, err := remote.Get[api.Snapshots](c.Context, n, "/v1/snapshots")
	names := []string{}
	for _, s := range all.Snapshots {
		others := slices.DeleteFunc(slices.Clone(s.Tables), func(table string) bool {
			keyspace, _, _ := strings.Cut(table, ".")
			return c.NArg() == 0 || slices.Contains(c.Args().Slice(), keyspace)
		})
		switch {
		case !c.Bool("all") && s.Name != c.String("tag"):
		case !before.IsZero() && !s.Taken.Before(before):
		case c.NArg() > 0 && len(others) == len(s.Tables):
		case len(others) > 0:
			return nil, fmt.Errorf("nothing was cleared: snapshot %s also holds %s, and is deleted as a whole; name no keyspace", s.Name, others[0])
		default:
			names = append(names, s.Name)
		}
	}
	return names, err
}

func clearSnapshots(c *cli.Context, n remote.Node) error {
	if c.IsSet("tag") == c.Bool("all") {
		return usageWithHelp(c, "clearsnapshot requires -t NAME or --all")
	}
	cleared, err := snapshotsToClear(c, n)
	for _, name := range cleared {
		err = errors.Join(err, n.Call(c.Context, http.MethodDelete, "/v1/snapshots/"+name, nil, nil))
	}
	if err != nil {
		return err
	}
	return printResult(c, cleared, func() { stdout.Println("Cleared:", cmp.Or(strings.Join(cleared, ", "), "none")) })
}
